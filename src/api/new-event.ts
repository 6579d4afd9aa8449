import type { Event } from "./schema/index.ts";

/** A new event. The log adds the id and the time. */
export type NewEvent = Pick<Event, "Type" | "Action"> & {
  readonly Actor: {
    readonly Id: string;
    readonly Name: string;
    readonly Attributes?: Readonly<Record<string, string>>;
  };
};
