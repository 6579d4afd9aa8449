// The kernel's drop monitor (include/uapi/linux/net_dropmon.h) reports each dropped packet with a reason. It
// covers all namespaces, but is available only in the initial one, and to one user at a time.

import { attribute, attributes } from "./attributes.ts";
import { familyId, genlmsghdr } from "./genetlink.ts";
import { MulticastSocket } from "./multicast-socket.ts";
import { NETLINK_GENERIC, NetlinkSocket } from "./socket.ts";
import { bytes, text, u8, u32 } from "./wire.ts";

const commands = { CONFIG: 2, START: 3, STOP: 4 } as const;
const NET_DM_GRP_ALERT = 1;
/** Selects NET_DM_ALERT_MODE_PACKET, with enough of each packet for the headers inside a tunnel. */
const config = { mode: 1, truncateTo: 160 } as const;
const dropAttributes = attributes({
  mode: attribute(1, u8),
  symbol: attribute(3, text),
  frame: attribute(7, bytes),
  truncateTo: attribute(9, u32),
  reason: attribute(23, text),
});

/** The start of a dropped frame, and the reason (since Linux 5.18) and function that dropped it. */
export interface DroppedFrame {
  readonly frame: Buffer;
  readonly reason: string;
}

/**
 * Starts the monitor, and returns a function that stops it and returns the drops. Closing a socket doesn't stop
 * it. Returns undefined if there is no monitor. Both throw KernelError, such as EBUSY if it is in use.
 */
export function monitorDrops(): (() => readonly DroppedFrame[]) | undefined {
  if (!send("CONFIG")) return undefined;
  const alerts = MulticastSocket.open(NETLINK_GENERIC, [NET_DM_GRP_ALERT]);
  try {
    send("START");
  } catch (error) {
    alerts.close();
    throw error;
  }
  return () => {
    using cleanup = new DisposableStack();
    cleanup.defer(() => alerts.close());
    send("STOP");
    return Array.from(alerts.drain(), ({ payload }) => {
      const {
        frame = [],
        symbol = "",
        reason = "dropped",
      } = dropAttributes.read(payload.subarray(genlmsghdr.size));
      return { frame: Buffer.from(frame), reason: `${reason} in ${symbol.replace(/\+.*/, "")}` };
    });
  };
}

function send(command: keyof typeof commands): boolean {
  using socket = NetlinkSocket.open(NETLINK_GENERIC);
  const type = familyId(socket, "NET_DM");
  if (type === undefined) return false;
  socket.execute({
    ...{ type, flags: 0, call: `NET_DM_CMD_${command}`, object: "drop monitor" },
    body(writer) {
      genlmsghdr.write(writer, { command: commands[command], version: 2 });
      if (command === "CONFIG") dropAttributes.write(writer, config);
    },
  });
  return true;
}
