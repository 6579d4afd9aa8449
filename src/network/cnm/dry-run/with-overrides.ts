/** Returns a proxy for `real` with some members overridden. Binds methods so private fields work. */
export function withOverrides<T extends object>(real: T, overrides: Partial<T>): T {
  // Don't use `real` as the target: a proxy cannot override properties of a frozen object.
  return new Proxy<T>(Object.create(real), {
    get(_target, name) {
      const owner = Object.hasOwn(overrides, name) ? overrides : real;
      const member: unknown = Reflect.get(owner, name);
      return typeof member === "function" ? member.bind(owner) : member;
    },
  });
}
