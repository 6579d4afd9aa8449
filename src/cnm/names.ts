import { WeftError } from "../core/index.ts";

/** The maximum length of a name, in bytes. */
const maxNameLength = 128;
const nameText = /^[A-Za-z0-9][A-Za-z0-9_.-]*$/;

/** Whether {@link checkName} takes the name. */
export function isName(name: string): boolean {
  return name.length <= maxNameLength && nameText.test(name);
}

/**
 * Checks the name of a network, endpoint or container. `what` says which, for the error message. Throws INVALID_NAME.
 */
export function checkName(what: string, name: string): void {
  if (name.trim() === "") throw new WeftError("INVALID_NAME", `invalid ${what} name: name is empty`);
  if (name.length > maxNameLength) {
    throw new WeftError(
      "INVALID_NAME",
      `invalid ${what} name of ${name.length} characters: it should have at most ${maxNameLength}`,
    );
  }
  if (!nameText.test(name)) {
    throw new WeftError(
      "INVALID_NAME",
      `invalid ${what} name ${JSON.stringify(name)}: it should be letters, digits, and _ . - after the first`,
    );
  }
}

/**
 * Returns the one of `names` that equals `name` in DNS, where upper and lower case are the same (RFC 4343), or
 * undefined.
 */
export function sameName(names: Iterable<string>, name: string): string | undefined {
  const wanted = name.toLowerCase();
  for (const one of names) if (one.toLowerCase() === wanted) return one;
  return undefined;
}

const hostnameText = /^(?!-)[A-Za-z0-9_-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9_-]{1,63}(?<!-))*$/;

/**
 * Checks a host or domain name (RFC 1123, section 2.1, with underscores). The kernel limits both to 64 bytes
 * (__NEW_UTS_LEN in include/uapi/linux/utsname.h). Throws INVALID_NAME.
 */
export function checkHostname(what: string, name: string): void {
  if (name === "" || (name.length <= 64 && hostnameText.test(name))) return;
  throw new WeftError(
    "INVALID_NAME",
    `invalid ${what} ${JSON.stringify(name)}: it should be at most 64 letters, digits, hyphens and dots`,
  );
}

/** The maximum length of an interface name, in bytes: IFNAMSIZ - 1 (include/uapi/linux/if.h). */
const interfaceNameLength = 15;

/** Checks the name of an interface in a sandbox. Throws INVALID_NAME. */
export function checkInterfaceName(name: string): void {
  if (/^[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}$/.test(name)) return;
  throw new WeftError(
    "INVALID_NAME",
    `invalid interface name ${JSON.stringify(name)}: it should be 1 to ${interfaceNameLength} letters, digits and _ . -`,
  );
}

/** Checks a word for resolv.conf, where spaces and line breaks would split it. Throws INVALID_OPTION. */
export function checkResolverWord(what: string, word: string): void {
  if (/^[\x21-\x7e]{1,255}$/.test(word)) return;
  throw new WeftError(
    "INVALID_OPTION",
    `invalid ${what} ${JSON.stringify(word)}: it should be 1 to 255 printable characters without blanks`,
  );
}

/** Returns the first free name that consists of `prefix` and a number, such as eth0. Throws INTERFACE_NAME_IN_USE. */
export function freeInterfaceName(prefix: string, taken: ReadonlySet<string>): string {
  for (let i = 0; ; i++) {
    const name = `${prefix}${i}`;
    if (name.length > interfaceNameLength) {
      throw new WeftError(
        "INTERFACE_NAME_IN_USE",
        `no interface name beginning with ${prefix} is free in the sandbox`,
      );
    }
    if (!taken.has(name)) return name;
  }
}
