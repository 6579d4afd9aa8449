import { type ErrorCode, isWeftError } from "../../../src/core/index.ts";

/** A matcher for `assert.throws` and `assert.rejects`: a WeftError with this exact code and message. */
export function errorWith(code: ErrorCode, message: string): (error: unknown) => boolean {
  return (error) => isWeftError(error, code) && error.message === message;
}
