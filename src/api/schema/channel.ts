// The messages inside a channel; see ../channel-protocol.ts. Each is one line of JSON.
import { constants } from "node:os";
import { z } from "zod";
import { ExecCreate } from "./container.ts";

const Characters = z.number().int().min(0).max(65_535);
const Size = z.strictObject({ columns: Characters, rows: Characters });

/** The first message of POST /exec. `Size` is that of the terminal, if the program gets one. */
export const ChannelExec = z.strictObject({ Program: ExecCreate, Size });
export type ChannelExecInput = z.input<typeof ChannelExec>;

/** The first message of POST /attach. With `Start`, the daemon starts the command once it has connected to it. */
export const ChannelAttach = z.strictObject({ Start: z.boolean(), Size });
export type ChannelAttach = z.infer<typeof ChannelAttach>;

/** Each further message of both requests. */
export const ChannelControl = z.union([
  z.strictObject({ Size }),
  z.strictObject({
    Signal: z.custom<NodeJS.Signals>(
      (name) => typeof name === "string" && Object.hasOwn(constants.signals, name),
    ),
  }),
]);
export type ChannelControl = z.infer<typeof ChannelControl>;
