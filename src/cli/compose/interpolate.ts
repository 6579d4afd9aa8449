/** The variables of the shell that runs weft. */
export type Variables = Readonly<Record<string, string | undefined>>;

/** Returns a variable's value. A name such as `constructor` means nothing special. */
export function variableIn(variables: Variables, name: string): string | undefined {
  return Object.hasOwn(variables, name) ? variables[name] : undefined;
}

/**
 * Replaces the variables in a value of a Compose file (compose-spec, 12-interpolation.md). Calls `onUnset` for a variable that has
 * neither a value nor a default. Throws for a required variable without a value, and for an invalid form.
 */
export function interpolate(text: string, variables: Variables, onUnset: (name: string) => void): string {
  const expand = (expression: string): string => {
    const [, name, colon, operator, word = ""] = /^([a-z_]\w*)(?:(:?)([-+?])(.*))?$/is.exec(expression) ?? [];
    if (name === undefined) throw new Error(`invalid variable \${${expression}}: write $$ for a dollar sign`);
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

/** Returns the position after the brace that closes the brace before `start`. */
function endOfBraces(text: string, start: number): number {
  for (let at = start, depth = 1; at < text.length; at++) {
    if (text[at] === "{") depth++;
    if (text[at] === "}" && --depth === 0) return at + 1;
  }
  if (text.includes("}", start)) return text.lastIndexOf("}") + 1; // a default may have a lone opening brace
  throw new Error("a variable has no closing brace: write $$ for a dollar sign");
}
