import type { Logger } from "pino";

/** The daemon's log. Each line is a JSON object with the field `component`. */
export type DaemonLog = Logger;
