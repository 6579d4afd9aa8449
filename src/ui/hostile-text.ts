import { unprintable } from "../core/index.ts";

const everyUnprintable = new RegExp(unprintable, "gu");

/** Truncates untrusted text and replaces unprintable characters, except newlines, to prevent spoofing. */
export function harmless(text: string, longest = 2000): string {
  const cut = text.length > longest ? `${text.slice(0, longest)}…` : text;
  return cut.replace(everyUnprintable, (character) => (character === "\n" ? character : "\ufffd"));
}

/** Serializes to JSON with every string sanitized. Object keys are sanitized but not truncated. */
export function harmlessJson(value: unknown): string {
  const json = JSON.stringify(value, (_, one) => (typeof one === "string" ? harmless(one) : one));
  return harmless(json, json.length);
}
