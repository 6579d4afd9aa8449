import { attribute, attributes, nested } from "../attributes.ts";
import type { NetlinkSocket } from "../socket.ts";
import { i32, padding, struct, text, u32 } from "../wire.ts";

const RTM_GETQDISC = 38;
const TC_H_INGRESS = 0xfffffff1;

/** struct tcmsg from include/uapi/linux/rtnetlink.h. */
const tcmsg = struct({ family: padding(4), link: i32, handle: u32, parent: u32, info: padding(4) });

/** TCA_KIND and TCA_STATS2, which holds struct gnet_stats_queue (include/uapi/linux/gen_stats.h). */
const qdiscAttributes = attributes({
  kind: attribute(1, text),
  statistics: nested(7, attributes({ queue: attribute(3, struct({ length: u32, bytes: u32, drops: u32 })) })),
});

/** A queueing discipline on a link; see tc(8). */
export interface Qdisc {
  /** Interface index. */
  readonly link: number;
  readonly kind: string;
  /** 0 for the default qdiscs that the kernel attaches automatically. */
  readonly handle: number;
  /** Whether the qdisc holds ingress filters. A `clsact` qdisc holds egress filters as well. */
  readonly isIngress: boolean;
  /** Packets dropped by the qdisc or its filters. */
  readonly drops: number;
  readonly queued: number;
}

/** Returns the qdiscs of all links in the socket's namespace. Throws KernelError. */
export function listQdiscs(socket: NetlinkSocket): readonly Qdisc[] {
  const body = (writer: Parameters<typeof tcmsg.write>[0]) =>
    tcmsg.write(writer, { link: 0, handle: 0, parent: 0 });
  return socket.dump(
    { type: RTM_GETQDISC, flags: 0, call: "RTM_GETQDISC", object: "qdiscs", body },
    ({ payload }) => {
      const { link, handle, parent } = tcmsg.read(payload);
      const { kind = "", statistics } = qdiscAttributes.read(payload.subarray(tcmsg.size));
      const { drops = 0, length = 0 } = statistics?.queue ?? {};
      return { link, kind, handle, isIngress: parent === TC_H_INGRESS, drops, queued: length };
    },
  );
}
