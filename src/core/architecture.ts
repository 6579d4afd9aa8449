/** Maps uname(1) and Node architecture names to the GOARCH names used by OCI images. */
const imageNames: ReadonlyMap<string, string> = new Map([
  ["x64", "amd64"],
  ["x86_64", "amd64"],
  ["aarch64", "arm64"],
]);

/** Returns the OCI name for an architecture, such as amd64 for x86_64. */
export function architectureOf(name: string): string {
  return imageNames.get(name) ?? name;
}

/** This host's OCI architecture name. */
export const hostArchitecture = architectureOf(process.arch);
