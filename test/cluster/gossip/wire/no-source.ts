import type { PingSource } from "../../../../src/cluster/gossip/wire/index.ts";

/** The source of pings that do not name one. */
export const noSource: PingSource = { address: new Uint8Array(0), port: 0, node: "" };
