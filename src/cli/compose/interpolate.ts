/** Environment variables available for interpolation. */
export type Variables = Readonly<Record<string, string | undefined>>;

/** Looks up a variable, ignoring inherited properties such as `constructor`. */
export function variableIn(variables: Variables, name: string): string | undefined {
  return Object.hasOwn(variables, name) ? variables[name] : undefined;
}

/**
 * Interpolates variables in a Compose value (compose-spec, 12-interpolation.md). Calls `onUnset` for an unset
 * variable with no default. Throws on a missing required variable or invalid syntax.
 */
export function interpolate(text: string, variables: Variables, onUnset: (name: string) => void): string {
  const expand = (expression: string): string => {
    const [, name, colon, operator, word = ""] = /^([a-z_]\w*)(?:(:?)([-+?])(.*))?$/is.exec(expression) ?? [];
    if (name === undefined)
      throw new Error(`invalid variable \${${expression}}. Use $$ for a literal dollar sign`);
    const value = colon === ":" ? variableIn(variables, name) || undefined : variableIn(variables, name);
    const other = () => interpolate(word, variables, onUnset);
    if (operator === "+") return value === undefined ? "" : other();
    if (value !== undefined) return value;
    if (operator === "?")
      throw new Error(`required variable ${name} is missing a value: ${other() || "set it"}`);
    if (operator === undefined) onUnset(name);
    return other();
  };
  const found = /\$(\$|\{|[a-z_]\w*)/i.exec(text);
  if (found === null) return text;
  const [whole, word = ""] = found;
  const start = found.index + whole.length;
  const end = word === "{" ? endOfBraces(text, start) : start;
  const value = word === "$" ? "$" : expand(word === "{" ? text.slice(start, end - 1) : word);
  return text.slice(0, found.index) + value + interpolate(text.slice(end), variables, onUnset);
}

/** Returns the index just past the `}` that matches the `{` before `start`. */
function endOfBraces(text: string, start: number): number {
  for (let at = start, depth = 1; at < text.length; at++) {
    if (text[at] === "{") depth++;
    if (text[at] === "}" && --depth === 0) return at + 1;
  }
  if (text.includes("}", start)) return text.lastIndexOf("}") + 1; // a default may contain an unmatched `{`
  throw new Error("variable is missing a closing brace. Use $$ for a literal dollar sign");
}
