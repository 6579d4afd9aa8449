/** Returns a view of `real` with some other members. The methods of `real` still run on `real`, so they find its private fields. */
export function withOverrides<T extends object>(real: T, overrides: Partial<T>): T {
  // The target is not `real` itself, because a proxy cannot replace the members of a frozen object.
  return new Proxy<T>(Object.create(real), {
    get(_target, name) {
      const owner = Object.hasOwn(overrides, name) ? overrides : real;
      const member: unknown = Reflect.get(owner, name);
      return typeof member === "function" ? member.bind(owner) : member;
    },
  });
}
