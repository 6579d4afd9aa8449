import type { Logger } from "pino";

/** The daemon's logger. Each line is a JSON object with a `component` field. */
export type DaemonLog = Logger;
