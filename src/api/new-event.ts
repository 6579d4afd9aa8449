import type { Event } from "./schema/index.ts";

/** An event before the event log assigns its ID and timestamp. */
export type NewEvent = Pick<Event, "Type" | "Action"> & {
  readonly Actor: {
    readonly Id: string;
    readonly Name: string;
    readonly Attributes?: Readonly<Record<string, string>>;
  };
};
