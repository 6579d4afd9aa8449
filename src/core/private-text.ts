// A status message is quoted by many others: a task's by its service, a deploy, an event and a finding. So text that
// may hold a credential is marked once, where the message is made, by putting it in curly quotes. Operators read it as
// a quotation, and it is removed for anyone else. Cutting off the end of a message is safe, but cutting off the start is not.

import type { ErrorCode } from "./error-catalog.ts";
import { isWeftError, messageOf } from "./errors.ts";

// Escaped, because a non-ASCII character in a regular expression would double the bundle's size in memory.
const curlyQuote = /[\u201c\u201d]/g;
const markedText = /\u201c[^\u201d]*\u201d?/g;

/** Stands in for a value that the reader may not see. */
export const hiddenText = "(hidden)";

/** Marks text that may repeat an argument, a variable or an option, such as the output of a health check. */
export function privateText(text: string): string {
  return `“${text.replaceAll(curlyQuote, '"')}”`;
}

/** Replaces the parts of a message that {@link privateText} marked. */
export function withoutPrivateText(message: string): string {
  return message.replaceAll(markedText, hiddenText);
}

/** The errors in which a runtime or an engine may repeat any of a container's settings. */
const privateErrors: Readonly<Partial<Record<ErrorCode, string>>> = {
  COMMAND_NOT_FOUND: "command not found",
  COMMAND_NOT_EXECUTABLE: "command not executable",
  INVALID_COMMAND: "invalid command",
  LAUNCH: "runtime error",
  ENGINE: "engine error",
};

/** Like `messageOf`, but for an error that becomes part of a status, which read-only users can see. */
export function statusMessageOf(error: unknown): string {
  const cause = isWeftError(error) ? privateErrors[error.code] : undefined;
  return cause === undefined ? messageOf(error) : `${cause}: ${privateText(messageOf(error))}`;
}
