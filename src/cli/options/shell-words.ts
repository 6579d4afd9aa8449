/** Splits a string using shell quoting rules, without expansion. Undefined if a quote is unclosed. */
export function shellSplit(text: string): string[] | undefined {
  const word = /(?:[^\s'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+/gs;
  if (text.replace(word, "").trim() !== "") return undefined;
  const unquoted = (part: string) => {
    if (part.startsWith("\\")) return part.slice(1);
    return part.startsWith("'") ? part.slice(1, -1) : part.slice(1, -1).replace(/\\(["\\$`])/g, "$1");
  };
  return (text.match(word) ?? []).map((one) => one.replace(/\\.|'[^']*'|"(?:[^"\\]|\\.)*"/gs, unquoted));
}
