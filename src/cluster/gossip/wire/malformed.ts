import { WeftError } from "../../../core/index.ts";

/** Data of another node that cannot be decoded (GOSSIP_MALFORMED). */
export class MalformedMessage extends WeftError {
  /** Minimum number of missing bytes if the data is valid but truncated, otherwise 0. */
  readonly missing: number;

  constructor(message: string, missing = 0) {
    super("GOSSIP_MALFORMED", message);
    this.missing = missing;
  }

  get truncated(): boolean {
    return this.missing > 0;
  }
}

/** Returns the error for data that lacks at least `missing` bytes. */
export function truncated(missing: number): MalformedMessage {
  return new MalformedMessage(`gossip message ends ${missing} bytes too early`, missing);
}
