/** Splits a text into words by the quotes of a shell, and expands nothing. Returns undefined if a quote has no end. */
export function shellWords(text: string): string[] | undefined {
  const word = /(?:[^\s'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+/gs;
  if (text.replace(word, "").trim() !== "") return undefined;
  const unquoted = (part: string) => {
    if (part.startsWith("\\")) return part.slice(1);
    return part.startsWith("'") ? part.slice(1, -1) : part.slice(1, -1).replace(/\\(["\\$`])/g, "$1");
  };
  return (text.match(word) ?? []).map((one) => one.replace(/\\.|'[^']*'|"(?:[^"\\]|\\.)*"/gs, unquoted));
}

/** Quotes a word for a POSIX shell, if it needs that. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
