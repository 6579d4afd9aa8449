// Control messages for exec and attach, one JSON document per line; see ../channel-protocol.ts.
import { constants } from "node:os";
import { z } from "zod";
import { ExecCreate } from "./container.ts";

const Characters = z.number().int().min(0).max(65_535);
const Size = z.strictObject({ columns: Characters, rows: Characters });

/** The first message of POST /exec. `Size` is the terminal size, if a TTY is allocated. */
export const ChannelExec = z.strictObject({ Program: ExecCreate, Size });
export type ChannelExec = z.infer<typeof ChannelExec>;
export type ChannelExecInput = z.input<typeof ChannelExec>;

/** The first message of POST /attach. With `Start`, the daemon attaches, then starts the container. */
export const ChannelAttach = z.strictObject({ Start: z.boolean(), Size });
export type ChannelAttach = z.infer<typeof ChannelAttach>;

/** Subsequent messages for exec and attach: a terminal resize or a signal. */
export const ChannelControl = z.union([
  z.strictObject({ Size }),
  z.strictObject({
    Signal: z.string().refine((name): name is NodeJS.Signals => Object.hasOwn(constants.signals, name)),
  }),
]);
export type ChannelControl = z.infer<typeof ChannelControl>;
