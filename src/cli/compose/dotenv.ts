import { interpolate, type Variables, variableIn } from "./interpolate.ts";

const assignment = String.raw`(?:export[ \t]+)?(?<name>[\w.-]+)(?:[ \t]*[=:](?:${[
  String.raw`[ \t]*'(?<single>(?:\\'|[^'])*)'`,
  String.raw`[ \t]*"(?<double>(?:[^"\\]|\\.)*)"`,
  String.raw`(?![ \t]*["'])(?<plain>[^\n]*?)(?!#)`,
].join("|")}))?`;
/** Matches one entry; quoted values may span lines. Inline comments must follow a space or quote. */
const entry = new RegExp(
  String.raw`[ \t]*(?:#[^\n]*|${assignment}(?:(?:[ \t]+|(?<=["']))#[^\n]*)?)?[ \t]*(?:\n|$)`,
  "sy",
);
const escapes: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", $: "$$" };

/**
 * Parses a `.env` file (docs.docker.com/compose/how-tos/environment-variables/variable-interpolation). Values
 * can reference `outer` and earlier variables. Errors give the line number but not its content, which may be
 * a password.
 */
export function parseDotenv(
  source: string,
  file: string,
  outer: Variables,
  earlierFiles: Variables = {},
): Readonly<Record<string, string>> {
  const text = source.replace(/^\uFEFF/, "").replaceAll("\r\n", "\n");
  const parsed: Record<string, string> = {};
  for (let at = 0; at < text.length; at = entry.lastIndex) {
    const syntaxError = () =>
      new Error(`${file}:${text.slice(0, at).split("\n").length}: expected NAME=value`);
    entry.lastIndex = at;
    const groups = entry.exec(text)?.groups;
    if (groups === undefined) throw syntaxError();
    const { name, single, double, plain } = groups;
    const raw =
      double?.replace(
        /\\(.)/gs,
        (whole, letter: string) => escapes[letter] ?? (/["\\]/.test(letter) ? letter : whole),
      ) ?? plain?.trim();
    if (name === undefined) continue;
    const inherited = variableIn(outer, name);
    try {
      if (single !== undefined) parsed[name] = single.replaceAll("\\'", "'");
      else if (raw !== undefined)
        parsed[name] = interpolate(raw, { ...earlierFiles, ...parsed, ...outer }, () => {});
      else if (inherited !== undefined) parsed[name] = inherited;
    } catch {
      throw syntaxError();
    }
  }
  return parsed;
}
