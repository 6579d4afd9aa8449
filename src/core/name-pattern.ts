/**
 * Whether a DNS name matches a pattern such as `*.example.org`. Both must be lowercase with no trailing dot.
 * A backslash escapes a dot inside a label.
 */
export function matchesName(pattern: string, name: string): boolean {
  if (!pattern.startsWith("*")) return pattern === name;
  return name.endsWith(pattern.slice(1)) && !name.includes("\\");
}
