/** The part of a pino logger that a node uses. */
export type NodeLog = Readonly<
  Record<
    "debug" | "info" | "warn" | "error",
    (fields: Readonly<Record<string, unknown>>, message: string) => void
  >
>;
