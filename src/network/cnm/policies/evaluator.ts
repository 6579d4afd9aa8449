// Addresses are reused, and sockets and conntrack entries can outlive an endpoint by days, for example if its host loses
// power. So an address identifies an endpoint only together with a time. For a connection, that is the time of its last
// packet: a new owner of the address has no socket for the connection, and can't continue it.

import {
  deepEqual,
  familyOf,
  type Id,
  type IpAddress,
  isNodeMac,
  parseAddress,
  protocolNumbers,
} from "../../../core/index.ts";
import {
  decide,
  denialSeconds,
  enforced,
  isolationOf,
  type Policy,
  type PolicyDecision,
  type PolicyEnd,
  type Port,
  portOf,
} from "../../policy-rules/index.ts";
import { isUnspecified } from "../../ports/index.ts";
import type { CnmContext } from "../context/context.ts";
import type { NetworkMember } from "../plans/policies/member.ts";
import { localMembers, meshedPorts, type PoliciesOf, remoteMembers } from "../plans/policies/members.ts";
import { engineNetworkOf } from "../plans/policies/plan-input.ts";
import type { PolicyState } from "../plans/policies/policy-state.ts";
import type { NetworkRecord } from "../records/records.ts";
import { vacantAddresses } from "./vacant-addresses.ts";

/** One end of a connection, resolved to a container, a cluster host or an external address. */
export type ResolvedEnd = {
  readonly address: IpAddress;
  /** Set if the endpoint has ended, or its host is unresponsive. Its kind is `external` if it has been forgotten. */
  readonly isGone?: boolean;
} & (
  | {
      readonly kind: "container";
      readonly network: NetworkRecord;
      readonly member: NetworkMember;
      /** Whether policy selectors can match this address. False on Docker's gateway bridge. */
      readonly isPeer: boolean;
    }
  /** `node` is unset for the local host. */
  | { readonly kind: "host"; readonly node?: Id | undefined }
  /** `names` are the DNS names that the client resolved to this address. */
  | { readonly kind: "external"; readonly names: readonly string[] }
);

/** A connection's client and server after NAT. `protocol` is the IP protocol number. */
export interface ConnectionTuple {
  readonly client: IpAddress;
  readonly server: IpAddress;
  readonly protocol: number;
  readonly port: number;
  /** Set if the connection did not originate from a process on this host. */
  readonly isForwarded?: boolean;
}

/** The policy verdict for a connection. `audited` means that an audit-mode policy would deny it. */
export interface Evaluation {
  readonly client: ResolvedEnd;
  readonly server: ResolvedEnd;
  /** The server's port. Behind a proxy, this can differ from the port the client connected to. */
  readonly port: number;
  readonly verdict: "allowed" | "denied" | "audited";
  readonly decision: PolicyDecision;
}

/**
 * Identifies a connection's client and server, and evaluates policies the same way the kernel rules do. Uses
 * a snapshot of the records taken at construction.
 */
export class PolicyEvaluator {
  readonly #context: CnmContext;
  readonly #policiesOf: PoliciesOf;
  readonly #ends = new Map<IpAddress, ResolvedEnd>();
  readonly #departed = new Map<IpAddress, PolicyState["departed"]>();
  readonly #isVacant: (address: IpAddress) => boolean;
  readonly #locals: (ResolvedEnd & { readonly kind: "container" })[] = [];

  constructor(context: CnmContext, policiesOf: PoliciesOf) {
    this.#context = context;
    this.#policiesOf = policiesOf;
    this.#isVacant = vacantAddresses(context);
    for (const entry of context.policyState.departed.filter(
      ({ left }) => Math.abs(context.clock.now() - left) < denialSeconds * 1000,
    ))
      for (const address of entry.member.addresses)
        this.#departed.set(address, [...(this.#departed.get(address) ?? []), entry]);
    const add = (end: ResolvedEnd) => this.#ends.set(end.address, end);
    for (const { address } of context.facts.hostAddresses()) add({ address, kind: "host" });
    for (const network of context.tables.networks.all()) {
      for (const { addresses, node, macAddress } of context.tables.remotesOn(network.id))
        for (const address of addresses)
          if (macAddress !== undefined && isNodeMac(macAddress)) add({ address, kind: "host", node });
          else add({ address, kind: "external", names: [] }); // replaced below, unless its labels are unknown
      for (const member of [...remoteMembers(context, network.id), ...localMembers(context, network.id)]) {
        const ends = member.addresses.map(
          (address) => ({ address, kind: "container", network, member, isPeer: true }) as const,
        );
        for (const end of ends) add(end);
        const { sandbox } = member.local ?? {};
        if (sandbox === undefined) continue;
        this.#locals.push(...ends.slice(0, 1));
        if (
          sandbox.gatewayPort === undefined ||
          (engineNetworkOf(context, sandbox) ?? network.id) !== network.id
        )
          continue;
        for (const address of sandbox.gatewayPort.addresses)
          add({ address, kind: "container", network, member, isPeer: false });
      }
    }
  }

  /**
   * Evaluates a connection against the enforced policies, then again including audit-mode ones. If `at` (Unix
   * time in ms) is given, addresses are attributed to their owners at that time.
   */
  evaluate(tuple: ConnectionTuple, at = Number.POSITIVE_INFINITY): Evaluation {
    const found = this.#endAt(tuple.client, at);
    // A forwarded packet with this host's source IP came back via the routing mesh, so treat it as external.
    const isReturned = tuple.isForwarded === true && found.kind === "host" && found.node === undefined;
    const client: ResolvedEnd = isReturned ? { address: found.address, kind: "external", names: [] } : found;
    const server = this.#endAt(tuple.server, at, client);
    const direct = this.#evaluate(client, server, tuple);
    const behind =
      direct.verdict === "allowed" && server.kind === "host" ? this.#behindProxy(tuple) : undefined;
    if (behind === undefined) return direct;
    // Egress to the host was already allowed, so only the container's ingress remains to be evaluated.
    return this.#evaluate(client, behind.server, { ...tuple, port: behind.port }, direct.decision.egress);
  }

  /** Returns the ends of a connection that was last active `at` a Unix time in ms. */
  endsOf({ client, server }: ConnectionTuple, at: number): readonly ResolvedEnd[] {
    return [this.#endAt(client, at), this.#endAt(server, at)];
  }

  /** Finds a container by IP address or local sandbox ID. Prefers its address on the network of `server`. */
  endOf(source: string, server?: IpAddress): ResolvedEnd | undefined {
    const ends = [...this.#ends.values()].filter(
      (end) =>
        end.kind === "container" && (end.address === source || end.member.local?.sandbox.id === source),
    );
    const ofFamily = ends.filter(
      ({ address }) => server !== undefined && familyOf(address) === familyOf(server),
    );
    const networkOf = (end: ResolvedEnd | undefined) =>
      end?.kind === "container" ? end.network.id : undefined;
    const shared = networkOf(server && this.#ends.get(server));
    return ofFamily.find((end) => networkOf(end) === shared) ?? ofFamily[0] ?? ends[0];
  }

  /** Returns the current or most recent owner of an address. */
  endAt(address: IpAddress): ResolvedEnd {
    return this.#endAt(address, Number.POSITIVE_INFINITY);
  }

  /** Returns the policies that deny a sandbox's DNS lookup, or undefined if the sandbox is gone. */
  evaluateLookup(sandbox: Id, name: string): Evaluation | undefined {
    const subject = this.#locals.filter(({ member }) => member.local?.sandbox.id === sandbox);
    const [client] = subject;
    if (client === undefined) return undefined;
    const policies = subject.flatMap(
      ({ network, member }) =>
        isolationOf(enforced(this.#policiesOf(network)), member, "egress")?.policies ?? [],
    );
    const server = { address: parseAddress("0.0.0.0"), kind: "external", names: [name] } as const;
    return {
      client,
      server,
      port: 0,
      verdict: policies.length > 0 ? "denied" : "allowed",
      decision: { egress: { ruling: "denied", policies }, ingress: open },
    };
  }

  #evaluate(
    client: ResolvedEnd,
    server: ResolvedEnd,
    { protocol, port }: ConnectionTuple,
    egress?: PolicyDecision["egress"],
  ): Evaluation {
    const isExempt = this.#isExempt(client, server, portOf(protocol, port));
    const decideBy = (choose: (policies: readonly Policy[]) => readonly Policy[]): PolicyDecision => {
      const inNetworkOf = (subject: ResolvedEnd) =>
        subject.kind === "container"
          ? decide(
              choose(this.#policiesOf(subject.network)),
              asEnd(client, subject),
              asEnd(server, subject),
              portOf(protocol, port),
            )
          : undefined;
      return {
        egress: egress ?? inNetworkOf(client)?.egress ?? open,
        ingress: (isExempt ? undefined : inNetworkOf(server)?.ingress) ?? open,
      };
    };
    const isDenied = (decision: PolicyDecision) =>
      Object.values(decision).some(({ ruling }) => ruling === "denied");
    const [now, withAudited] = [decideBy(enforced), decideBy((all) => all)];
    if (isDenied(now)) return { client, server, port, verdict: "denied", decision: now };
    return {
      client,
      server,
      port,
      verdict: isDenied(withAudited) ? "audited" : "allowed",
      decision: withAudited,
    };
  }

  /**
   * Whether a connection is exempt from ingress policies. It is exempt if it comes from the local host, or if
   * it goes from a node to a routing mesh port.
   */
  #isExempt(client: ResolvedEnd, server: ResolvedEnd, port: Port | undefined): boolean {
    const { local } = server.kind === "container" ? server.member : {};
    if (client.kind !== "host" || local === undefined) return false;
    return (
      client.node === undefined ||
      meshedPorts(this.#context, local.endpoint).some((one) => deepEqual(one, port))
    );
  }

  #endAt(address: IpAddress, at: number, client?: ResolvedEnd): ResolvedEnd {
    const hadJoined = ({ since = at }: NetworkMember) => since <= at;
    const current = this.#ends.get(address);
    if (current !== undefined && current.kind !== "container") return current;
    if (current !== undefined && hadJoined(current.member))
      return current.member.silent ? { ...current, isGone: true } : current;
    const previous = this.#departed.get(address)?.findLast(({ member }) => hadJoined(member));
    // This host's rules forget a remote container as soon as it leaves, so it explains only past traffic.
    if (previous !== undefined && (previous.member.local !== undefined || Number.isFinite(at))) {
      const { network, member } = previous;
      return { address, kind: "container", network, member, isPeer: true, isGone: true };
    }
    const sandbox = client?.kind === "container" ? client.member.local?.sandbox.id : undefined;
    const names = (sandbox && this.#context.policyState.lookups.get(sandbox)?.names.get(address)) ?? [];
    return { address, kind: "external", names, isGone: current !== undefined || this.#isVacant(address) };
  }

  /** Finds the local container behind the published host port that a connection targets. */
  #behindProxy({ server: address, protocol, port: hostPort }: ConnectionTuple) {
    for (const server of this.#locals) {
      const { bindings = [], engineBindings = [] } = server.member.local?.sandbox ?? {};
      const binding = [...bindings, ...engineBindings].find(
        (one) =>
          one.hostPort === hostPort &&
          protocolNumbers[one.protocol] === protocol &&
          (isUnspecified(one.hostAddress) || one.hostAddress === address),
      );
      if (binding !== undefined && !server.network.internal) return { server, port: binding.port };
    }
    return undefined;
  }
}

const open = { ruling: "open" } as const;

/** Converts one end of a connection to the form used to evaluate container `subject`'s policies. */
function asEnd(end: ResolvedEnd, subject: ResolvedEnd & { readonly kind: "container" }): PolicyEnd {
  const { address } = end;
  if (end.kind !== "container") return { address, names: end.kind === "external" ? end.names : [] };
  if (end.network.id !== subject.network.id) return { address };
  return end === subject || end.isPeer
    ? { address, container: end.member }
    : { address, networkAddresses: end.member.addresses };
}
