import os from "node:os";
import { WeftError } from "../../core/index.ts";

const numbers: Readonly<Record<string, number>> = os.constants.signals;

/** glibc's real-time signal range (signal(7)), for which Node has no names. */
const firstRealTime = 34;
const lastRealTime = 64;

/** Parses a signal: `TERM`, `sigterm`, `15`, `RTMIN+3`. Throws INVALID_SIGNAL with Docker's message. */
export function parseSignal(text: string): number {
  const number = /^\d+$/.test(text) ? Number(text) : numberOf(text.toUpperCase().replace(/^SIG/, ""));
  if (number !== undefined && number >= 1 && number <= lastRealTime) return number;
  throw new WeftError("INVALID_SIGNAL", `Invalid signal: ${text}`);
}

function numberOf(name: string): number | undefined {
  const realTime = /^RTM(IN|AX)(?:([+-])(\d+))?$/.exec(name);
  if (realTime === null) return numbers[`SIG${name}`];
  const [, end, sign, offset = "0"] = realTime;
  const number = end === "IN" ? firstRealTime : lastRealTime;
  const found = sign === "-" ? number - Number(offset) : number + Number(offset);
  return found >= firstRealTime && found <= lastRealTime ? found : undefined;
}
