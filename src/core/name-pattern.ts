/**
 * Whether a pattern such as `*.example.org` stands for a DNS name.
 * Both are in lower case, without a final dot. A backslash marks a dot within a label.
 */
export function matchesName(pattern: string, name: string): boolean {
  if (!pattern.startsWith("*")) return pattern === name;
  return name.endsWith(pattern.slice(1)) && !name.includes("\\");
}
