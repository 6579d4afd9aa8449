/** The names that uname(1) and Node have for some processors, with those of images, which are Go's. */
const imageNames: ReadonlyMap<string, string> = new Map([
  ["x64", "amd64"],
  ["x86_64", "amd64"],
  ["aarch64", "arm64"],
  ["ppc64", "ppc64le"],
]);

/** Returns the name that images have for an architecture, such as amd64 for x86_64. */
export function architectureOf(name: string): string {
  return imageNames.get(name) ?? name;
}

/** The architecture of this host. */
export const hostArchitecture = architectureOf(process.arch);
