import type { TraceHop } from "../../api/index.ts";
import type { IpAddress } from "../../core/index.ts";
import type { TraceDeps } from "./node/trace-deps.ts";
import { findMatches, findNameOwner, rpcTimeoutMs, type TraceSource } from "./probing/find.ts";
import type { TraceTarget } from "./protocol/rpcs.ts";
import { evaluateName, nameHops } from "./verdict/names.ts";
import type { TraceFailure } from "./verdict/trace-context.ts";

interface NameCheck {
  readonly hops: readonly TraceHop[];
  /** Ends the trace. Always set if the name didn't resolve. */
  readonly failure?: TraceFailure;
  /** A deviation that may be intended. It explains the trace only if the connection fails. */
  readonly suspicion?: TraceFailure;
  /** A DNS server that didn't respond, and where its queries leave from. */
  readonly silentServer?: {
    readonly source: TraceSource;
    readonly address: IpAddress;
    readonly protocol: "udp" | "tcp";
  };
}

/** How long a dead node can delay a trace to a name that is probably external. */
const briefTimeoutMs = 300;

/** Compares how the source resolved `to` with what weft expects. Throws any {@link findMatches} error. */
export async function checkName(
  deps: TraceDeps,
  source: TraceSource,
  to: string,
  target: TraceTarget,
): Promise<NameCheck> {
  const { result, addresses, search } = target.lookup;
  const node = deps.node.nodeRpc.hostnameOf(source.node);
  const name = source.container ?? node;
  const origin = { name, node, isHost: source.container === undefined, isTask: target.isTask === true };
  const isUnresolved = addresses.length === 0;
  const mayBeShadowed = (result === "hosts" || result === "dns") && !origin.isHost && !to.includes(".");
  const idleMs = isUnresolved || search?.isWildcard ? rpcTimeoutMs : briefTimeoutMs;
  const owner = isUnresolved || mayBeShadowed ? await findNameOwner(deps, source, to, idleMs) : undefined;
  const matches = result === "records" ? await findMatches(deps, to, addresses) : [];

  const { silent, ...verdict } = evaluateName({ origin, to, target, owner, matches });
  const hops = nameHops(origin, to, target);
  if (silent === undefined) return { hops, ...verdict };
  const { isFromHost, ...server } = silent;
  return {
    hops,
    ...verdict,
    silentServer: { ...server, source: isFromHost ? { node: source.node } : source },
  };
}
