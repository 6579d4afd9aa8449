import { unprintable } from "../../core/index.ts";

const everyUnprintable = new RegExp(unprintable, "gu");

/** Truncates untrusted text and replaces unprintable characters, except newlines, to prevent spoofing. */
export function sanitize(text: string, maxLength = 2000): string {
  const cut = text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
  return cut.replace(everyUnprintable, (character) => (character === "\n" ? character : "\ufffd"));
}

/** Serializes to JSON with every string sanitized. Object keys are sanitized but not truncated. */
export function sanitizedJson(value: unknown): string {
  const json = JSON.stringify(value, (_, one) => (typeof one === "string" ? sanitize(one) : one));
  return sanitize(json, json.length);
}
