// Lists the network names and host ports that Docker or Podman uses, whether or not weft is involved.

import { z } from "zod";
import { parseAddress } from "../core/index.ts";
import type { HostPort } from "../network/ports/index.ts";
import type { EngineApi } from "./engine-api.ts";
import { OptionalMap } from "./engine-writers.ts";

/** Short, so that an engine that hangs can't hold up a deploy. */
const timeoutMs = 5000;

const Networks = z.array(z.object({ Name: z.string(), Driver: z.string(), Labels: OptionalMap }));
const Port = z.object({
  IP: z.string().optional(),
  PublicPort: z.number().optional(),
  Type: z.enum(["tcp", "udp", "sctp"]),
});
const Containers = z.array(
  z.object({ Names: z.array(z.string()), Labels: OptionalMap, Ports: z.array(Port).nullish() }),
);

/** A running container and its published ports. */
export interface Publisher {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly ports: readonly HostPort[];
}

/** Lists the networks that weft doesn't provide. Throws ENGINE. */
export async function nativeNetworks(api: EngineApi) {
  const all = (await api.find("/networks", Networks, AbortSignal.timeout(timeoutMs))) ?? [];
  return all.filter(({ Driver }) => Driver !== "weft" && Driver !== "weft-cni");
}

/** Throws ENGINE. */
export async function enginePublishers(api: EngineApi): Promise<readonly Publisher[]> {
  const running = (await api.find("/containers/json", Containers, AbortSignal.timeout(timeoutMs))) ?? [];
  return running.map(({ Names: [name = ""], Labels: labels, Ports }) => ({
    name: name.replace(/^\//, ""),
    labels,
    ports: (Ports ?? []).flatMap(({ IP, PublicPort: hostPort, Type: protocol }) =>
      hostPort ? { protocol, hostPort, hostAddress: parseAddress(IP || "0.0.0.0") } : [],
    ),
  }));
}
