import {
  deepEqual,
  type Id,
  type IpAddress,
  isNodeMac,
  parseAddress,
  protocolNumbers,
} from "../../core/index.ts";
import {
  closureOf,
  type Decision,
  decide,
  type End,
  enforced,
  type Policy,
  type Port,
  portOf,
  refusalSeconds,
} from "../../policy/index.ts";
import { isUnspecified } from "../../ports/index.ts";
import type { CnmContext } from "../context.ts";
import type { NetworkRecord } from "../records/records.ts";
import type { Member } from "./member.ts";
import { localMembers, meshedPorts, type PoliciesOf, remoteMembers } from "./members.ts";
import type { PolicyState } from "./policy-state.ts";
import { engineNetworkOf } from "./scene.ts";

/** Who has an address, as far as this host knows. */
export type JudgedEnd = { readonly address: IpAddress } & (
  | {
      readonly kind: "container";
      readonly network: NetworkRecord;
      readonly member: Member;
      /** False for its address on Docker's gateway bridge, by which no selector knows it. */
      readonly isPeer: boolean;
    }
  /** Without `node`, it is this host. */
  | { readonly kind: "host"; readonly node?: Id | undefined }
  /** `names` are those under which the client has looked the address up. */
  | { readonly kind: "external"; readonly names: readonly string[] }
);

/** A connection's ends after NAT. `protocol` is the number in its IP header. */
export interface Attempt {
  readonly client: IpAddress;
  readonly server: IpAddress;
  readonly protocol: number;
  readonly port: number;
  /** Set if no program of this host has sent it. */
  readonly isForwarded?: boolean;
}

/** What the policies say about a connection. An `audited` one passes only because some policies are not enforced. */
export interface Judgement {
  readonly client: JudgedEnd;
  readonly server: JudgedEnd;
  /** The server's port. Behind a proxy, it is not the port that the client has called. */
  readonly port: number;
  readonly verdict: "allowed" | "denied" | "audited";
  readonly decision: Decision;
}

/** Names the ends of connections, and judges them as the kernel does. It knows the records as they were at its creation. */
export class Judge {
  readonly #context: CnmContext;
  readonly #policiesOf: PoliciesOf;
  readonly #ends = new Map<IpAddress, JudgedEnd>();
  readonly #departed = new Map<IpAddress, PolicyState["departed"]>();
  readonly #locals: (JudgedEnd & { readonly kind: "container" })[] = [];

  constructor(context: CnmContext, policiesOf: PoliciesOf) {
    this.#context = context;
    this.#policiesOf = policiesOf;
    for (const stay of context.policyState.departed.filter(
      ({ left }) => context.clock.now() - left < refusalSeconds * 1000,
    ))
      for (const address of stay.member.addresses)
        this.#departed.set(address, [...(this.#departed.get(address) ?? []), stay]);
    const add = (end: JudgedEnd) => this.#ends.set(end.address, end);
    for (const { address } of context.facts.hostAddresses()) add({ address, kind: "host" });
    for (const network of context.tables.networks.all()) {
      for (const { addresses, node, macAddress } of context.tables.remotes.of(network.id))
        for (const address of macAddress !== undefined && isNodeMac(macAddress) ? addresses : [])
          add({ address, kind: "host", node });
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
   * Judges a connection, first by the enforced policies, and then by the audited ones too. With `at`, in ms since 1970, the
   * ends are those who had the addresses then.
   */
  judge(attempt: Attempt, at = Number.POSITIVE_INFINITY): Judgement {
    const found = this.#endAt(attempt.client, at);
    // A packet under this host's address may have gone to another node, and have come back by the routing mesh.
    const isReturned = attempt.isForwarded === true && found.kind === "host" && found.node === undefined;
    const client: JudgedEnd = isReturned ? { address: found.address, kind: "external", names: [] } : found;
    const server = this.#endAt(attempt.server, at, client);
    const direct = this.#judge(client, server, attempt);
    const behind =
      direct.verdict === "allowed" && server.kind === "host" ? this.#behindProxy(attempt) : undefined;
    if (behind === undefined) return direct;
    // The client has called the host, so only the container's ingress is still to be judged.
    return this.#judge(client, behind.server, { ...attempt, port: behind.port }, direct.decision.egress);
  }

  /** Returns the container that has an address, or that is a sandbox of this host. */
  endOf(source: string): JudgedEnd | undefined {
    return [...this.#ends.values()].find(
      (end) =>
        end.kind === "container" && (end.address === source || end.member.local?.sandbox.id === source),
    );
  }

  /** Returns which policies keep a sandbox from looking up a name. Undefined if the sandbox has ended. */
  judgeLookup(sandbox: Id, name: string): Judgement | undefined {
    const own = this.#locals.filter(({ member }) => member.local?.sandbox.id === sandbox);
    const [client] = own;
    if (client === undefined) return undefined;
    const policies = own.flatMap(
      ({ network, member }) =>
        closureOf(enforced(this.#policiesOf(network)), member, "egress")?.policies ?? [],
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

  #judge(
    client: JudgedEnd,
    server: JudgedEnd,
    { protocol, port }: Attempt,
    egress?: Decision["egress"],
  ): Judgement {
    const isExempt = this.#isExempt(client, server, portOf(protocol, port));
    const decideBy = (choose: (policies: readonly Policy[]) => readonly Policy[]): Decision => {
      const inNetworkOf = (own: JudgedEnd) =>
        own.kind === "container"
          ? decide(
              choose(this.#policiesOf(own.network)),
              asEnd(client, own),
              asEnd(server, own),
              portOf(protocol, port),
            )
          : undefined;
      return {
        egress: egress ?? inNetworkOf(client)?.egress ?? open,
        ingress: (isExempt ? undefined : inNetworkOf(server)?.ingress) ?? open,
      };
    };
    const isDenied = (decision: Decision) =>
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

  /** This host's programs reach all its containers, and other nodes reach the ports to which the routing mesh leads. */
  #isExempt(client: JudgedEnd, server: JudgedEnd, port: Port | undefined): boolean {
    const { local } = server.kind === "container" ? server.member : {};
    if (client.kind !== "host" || local === undefined) return false;
    return (
      client.node === undefined ||
      meshedPorts(this.#context, local.endpoint).some((one) => deepEqual(one, port))
    );
  }

  #endAt(address: IpAddress, at: number, client?: JudgedEnd): JudgedEnd {
    const departed = this.#departed.get(address) ?? [];
    const former =
      departed.find(({ left }) => left >= at) ?? (this.#ends.has(address) ? undefined : departed.at(-1));
    if (former !== undefined)
      return { address, kind: "container", network: former.network, member: former.member, isPeer: true };
    const sandbox = client?.kind === "container" ? client.member.local?.sandbox.id : undefined;
    const names = (sandbox && this.#context.policyState.lookups.get(sandbox)?.names.get(address)) ?? [];
    return this.#ends.get(address) ?? { address, kind: "external", names };
  }

  /** Returns the container of this host whose published port a connection to the host is for. */
  #behindProxy({ server: address, protocol, port: hostPort }: Attempt) {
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

/** Returns an end as the policies of the container `own` see it. */
function asEnd(end: JudgedEnd, own: JudgedEnd & { readonly kind: "container" }): End {
  const { address } = end;
  if (end.kind !== "container") return { address, names: end.kind === "external" ? end.names : [] };
  if (end.network.id !== own.network.id) return { address };
  return end === own || end.isPeer
    ? { address, container: end.member }
    : { address, networkAddresses: end.member.addresses };
}
