import { WeftError } from "../../../core/index.ts";

/** The maximum length of a name, in bytes. */
const maxNameLength = 128;
const namePattern = /^[A-Za-z0-9][A-Za-z0-9_.-]*$/;

/** Whether a string is a valid network, endpoint or container name. */
export function isName(name: string): boolean {
  return name.length <= maxNameLength && namePattern.test(name);
}

/** Validates a network, endpoint or container name (`what` labels the error). Throws INVALID_NAME. */
export function checkName(what: string, name: string): void {
  if (name.trim() === "") throw new WeftError("INVALID_NAME", `invalid ${what} name: name is empty`);
  if (name.length > maxNameLength) {
    throw new WeftError(
      "INVALID_NAME",
      `invalid ${what} name: must be at most ${maxNameLength} characters, got ${name.length}`,
    );
  }
  if (!namePattern.test(name)) {
    throw new WeftError(
      "INVALID_NAME",
      `invalid ${what} name ${JSON.stringify(name)}: must start with a letter or digit and contain only letters, digits and _ . -`,
    );
  }
}

/** Finds `name` in `names`, ignoring case as DNS does (RFC 4343). */
export function findIgnoringCase(names: Iterable<string>, name: string): string | undefined {
  const wanted = name.toLowerCase();
  for (const one of names) if (one.toLowerCase() === wanted) return one;
  return undefined;
}

const hostnamePattern = /^(?!-)[A-Za-z0-9_-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9_-]{1,63}(?<!-))*$/;

/**
 * Validates a hostname or domain name (RFC 1123, section 2.1, plus underscores). The kernel limits both to 64
 * bytes (__NEW_UTS_LEN in include/uapi/linux/utsname.h). Throws INVALID_NAME.
 */
export function checkHostname(what: string, name: string): void {
  if (name === "" || (name.length <= 64 && hostnamePattern.test(name))) return;
  throw new WeftError(
    "INVALID_NAME",
    `invalid ${what} ${JSON.stringify(name)}: must be at most 64 characters (letters, digits, hyphens and dots)`,
  );
}

/** The maximum length of an interface name, in bytes: IFNAMSIZ - 1 (include/uapi/linux/if.h). */
const interfaceNameLength = 15;

/** Validates a sandbox interface name. Throws INVALID_NAME. */
export function checkInterfaceName(name: string): void {
  if (/^[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}$/.test(name)) return;
  throw new WeftError(
    "INVALID_NAME",
    `invalid interface name ${JSON.stringify(name)}: must be 1 to ${interfaceNameLength} characters (letters, digits and _ . -)`,
  );
}

/** Validates a resolv.conf token, which must not contain whitespace. Throws INVALID_OPTION. */
export function checkResolverToken(what: string, token: string): void {
  if (/^[\x21-\x7e]{1,255}$/.test(token)) return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${JSON.stringify(token)}: must be 1 to 255 printable characters with no spaces`,
  );
}

/** Returns the first unused name of the form `<prefix><n>`, like eth0. Throws INTERFACE_NAME_IN_USE. */
export function freeInterfaceName(prefix: string, taken: ReadonlySet<string>): string {
  for (let i = 0; ; i++) {
    const name = `${prefix}${i}`;
    if (name.length > interfaceNameLength) {
      throw new WeftError(
        "INTERFACE_NAME_IN_USE",
        `no interface name with prefix ${prefix} is available in the container`,
      );
    }
    if (!taken.has(name)) return name;
  }
}
