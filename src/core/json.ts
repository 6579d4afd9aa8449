/** The most lists and objects that may lie within each other. weft's own messages have fewer than ten. */
const mostDepth = 32;

/**
 * Parses JSON that somebody else has written, as JSON.parse() does. Throws SyntaxError also if it is nested too deeply. The time to
 * check or print a nested list grows with the square of its depth: 8 kB cost a schema 15 ms.
 */
export function parseForeignJson(text: string, reviver?: (key: string, value: unknown) => unknown): unknown {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isInString = !isInString;
    else if (character === "\\") at++;
    else if (isInString) continue;
    else if (character === "]" || character === "}") depth--;
    else if ((character === "[" || character === "{") && ++depth > mostDepth)
      throw new SyntaxError(`with at most ${mostDepth} levels of lists and objects`);
  }
  return JSON.parse(text, reviver);
}
