/** Maximum nesting depth of arrays and objects. weft's own messages use fewer than ten levels. */
const maxDepth = 32;

/**
 * JSON.parse() for untrusted input. Also throws SyntaxError if the nesting is too deep, because validating or
 * printing nested arrays is quadratic in depth: an 8 kB input takes 15 ms to validate.
 */
export function parseUntrustedJson(
  text: string,
  reviver?: (key: string, value: unknown) => unknown,
): unknown {
  if (countUpTo(text, "{") + countUpTo(text, "[") > maxDepth) checkDepth(text);
  return JSON.parse(text, reviver);
}

/** Counts a character up to just past the limit. That is much faster than scanning, and settles most messages. */
function countUpTo(text: string, character: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at >= 0 && count <= maxDepth; at = text.indexOf(character, at + 1))
    count++;
  return count;
}

function checkDepth(text: string): void {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isInString = !isInString;
    else if (character === "\\") at++;
    else if (isInString) continue;
    else if (character === "]" || character === "}") depth--;
    else if ((character === "[" || character === "{") && ++depth > maxDepth)
      throw new SyntaxError(`maximum nesting depth of ${maxDepth} exceeded`);
  }
}

/** Returns undefined if `text` is not valid JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined; // the caller reports what it expected
  }
}
