import { unprintable } from "../core/index.ts";

const everyUnprintable = new RegExp(unprintable, "gu");

/** Cuts a text after so many characters, and replaces the marks that could make one name look like another. Line ends stay. */
export function harmless(text: string, longest = 2000): string {
  const cut = text.length > longest ? `${text.slice(0, longest)}…` : text;
  return cut.replace(everyUnprintable, (character) => (character === "\n" ? character : "\ufffd"));
}

/** Returns JSON whose texts are all {@link harmless}. The keys of labels are texts too, but only their marks are replaced. */
export function harmlessJson(value: unknown): string {
  const json = JSON.stringify(value, (_, one) => (typeof one === "string" ? harmless(one) : one));
  return harmless(json, json.length);
}
