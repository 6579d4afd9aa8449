import type { TestNetns } from "../../support/netns-fixture.ts";

/** A conntrack flow to a published port, after DNAT. */
export interface PublishedFlow {
  readonly protocol: "tcp" | "udp" | "sctp";
  /** The original destination address. */
  readonly to: string;
  readonly port: number;
  /** The container's address. */
  readonly backend: string;
  readonly client: string;
}

/** Inserts a flow into the namespace's conntrack table using conntrack(8). */
export function insertFlow(host: TestNetns, flow: PublishedFlow, ...more: readonly string[]): void {
  const { protocol, to, port, backend, client } = flow;
  const state = { tcp: ["--state", "ESTABLISHED"], udp: [], sctp: ["--state", "ESTABLISHED"] }[protocol];
  const tuples = ["-s", client, "-d", to, "-r", backend, "-q", client];
  const ports = [
    ...["--sport", "40000", "--dport", String(port)],
    ...["--reply-port-src", String(port), "--reply-port-dst", "40000"],
  ];
  const verification = protocol === "sctp" ? ["--orig-vtag", "1", "--reply-vtag", "2"] : [];
  host.exec(
    "conntrack",
    "-I",
    "-p",
    protocol,
    ...tuples,
    ...ports,
    ...state,
    ...verification,
    "-t",
    "60",
    ...more,
  );
}
