import {
  type Family,
  familyOf,
  type Id,
  type IpAddress,
  memoize,
  parseAddress,
} from "../../../../core/index.ts";
import { type DriverBridging, dockerGatewayBridge } from "../../../drivers/index.ts";
import { targetPortOf } from "../../../load-balancer/index.ts";
import {
  enforced,
  type PolicyContainer,
  type PolicyEndpoint,
  type PolicyInput,
  type ProxiedPort,
} from "../../../policy-rules/index.ts";
import { isUnspecified, type PortBinding } from "../../../ports/index.ts";
import { attachmentsOf } from "../../records/lookups.ts";
import type { NetworkRecord, PolicyRecord, SandboxRecord } from "../../records/records.ts";
import { gatewayFor, inGatewayOrder } from "../default-route.ts";
import { driverNetwork } from "../driver-views.ts";
import type { PlanView } from "../view.ts";
import type { LocalMember, NetworkMember } from "./member.ts";
import { extraAddressesOf, meshedPorts, recordedPolicies, remoteMembers, subnetsOf } from "./members.ts";

/**
 * Deduplicates Docker gateway bridge addresses and host ports across networks. Docker doesn't report when it
 * releases them, so the records may contain duplicates, which the kernel would reject.
 */
export type Claims = Set<string>;

function claim(claims: Claims, key: string): boolean {
  return claims.size < claims.add(key).size;
}

const localEndpoint = memoize((bridging: DriverBridging) =>
  memoize(({ local: { endpoint, sandbox }, ...member }: LocalMember): PolicyEndpoint => {
    const { macAddress: mac } = endpoint;
    const ports =
      mac === undefined ? [] : [{ link: bridging.portOf(endpoint.id), mac, addresses: member.addresses }];
    return { ...member, ports, extra: extraAddressesOf(sandbox) };
  }),
);
const remoteEndpoint = memoize(
  (member: NetworkMember): PolicyEndpoint => ({ ...member, ports: [], extra: [] }),
);

/** Builds the planPolicies() input for a network. `locals` are its containers on this host. */
export function planInputOf(
  view: PlanView,
  network: NetworkRecord,
  bridging: DriverBridging,
  { number, policies }: PolicyRecord,
  locals: readonly LocalMember[],
  claims: Claims,
): PolicyInput {
  const bridge = bridging.bridgeOf(driverNetwork(network));
  const own = locals.map((member): PolicyEndpoint => {
    const [endpoint, { sandbox }] = [localEndpoint(bridging)(member), member.local];
    if (sandbox.gatewayPort === undefined || engineNetworkOf(view, sandbox) !== network.id) return endpoint;
    const addresses = sandbox.gatewayPort.addresses.filter((address) => claim(claims, address));
    return { ...endpoint, ports: [...endpoint.ports, { ...sandbox.gatewayPort, addresses }] };
  });
  const taken = new Set(locals.flatMap(({ addresses }) => addresses));
  const remotes = remoteMembers(view, network.id).filter(
    ({ addresses }) => !addresses.some((address) => taken.has(address)),
  );
  const proxied = [
    ...locals.flatMap((member) => publishedPorts(view, network, member)),
    ...meshPorts(view, network, locals, remotes),
  ];
  return {
    number,
    policies: enforced(policies),
    bridges: [bridge.name, ...(own.some(({ ports }) => ports.length > 1) ? [dockerGatewayBridge] : [])],
    isOverlay: bridge.nodeMac !== undefined,
    subnets: subnetsOf(network),
    endpoints: [...own, ...remotes.map(remoteEndpoint)],
    proxied: proxied.filter(({ family, hostAddress, hostPort, port }) =>
      claim(claims, `${family} ${hostAddress} ${hostPort} ${port.protocol}`),
    ),
    meshed: locals.flatMap((member) =>
      meshedPorts(view, member.local.endpoint).flatMap((port) =>
        member.addresses.map((address) => ({ address, port })),
      ),
    ),
  };
}

/**
 * Returns the network whose policies govern the interface and ports that Docker adds to a sandbox: the first
 * non-internal network with enforced policies.
 */
export function engineNetworkOf(view: PlanView, sandbox: SandboxRecord): Id | undefined {
  const policiesOf = recordedPolicies(view);
  const attachments = inGatewayOrder(attachmentsOf(view, sandbox.id));
  return attachments.find(({ network }) => !network.internal && enforced(policiesOf(network)).length > 0)
    ?.network.id;
}

/** Returns the network that carries a sandbox's published ports, trying `family` first. */
function ingressNetworkOf(view: PlanView, sandbox: SandboxRecord, family: Family): Id | undefined {
  const ordered = inGatewayOrder(attachmentsOf(view, sandbox.id));
  return (gatewayFor(ordered, family) ?? gatewayFor(ordered, family === 4 ? 6 : 4))?.attachment.network.id;
}

function publishedPorts(view: PlanView, { id }: NetworkRecord, member: LocalMember): readonly ProxiedPort[] {
  const { sandbox } = member.local;
  const { bindings, engineBindings = [] } = sandbox;
  return [
    ...bindings.filter(({ hostAddress }) => ingressNetworkOf(view, sandbox, familyOf(hostAddress)) === id),
    ...engineBindings.filter(() => engineNetworkOf(view, sandbox) === id),
  ].map((binding) => proxiedPort(binding, [member]));
}

const anyAddresses: readonly IpAddress[] = [parseAddress("0.0.0.0"), parseAddress("::")];

function meshPorts(
  { tables }: PlanView,
  { id }: NetworkRecord,
  locals: readonly LocalMember[],
  remotes: readonly NetworkMember[],
): readonly ProxiedPort[] {
  const services = [...tables.services.all()].filter(
    ({ network, open }) => network === id && open.length > 0,
  );
  return services.flatMap(({ id: service, open }) => {
    const tasks = [
      ...locals.filter(({ local }) => local.endpoint.join?.backend?.service === service),
      ...remotes.filter((remote) => tables.remotes.get(remote.id)?.backend?.service === service),
    ];
    const backends = tasks.map(
      (task) => (tables.endpoints.get(task.id)?.join ?? tables.remotes.get(task.id))?.backend,
    );
    return open.flatMap((port) => {
      const targets = new Set(port.oldTargets && backends.map((backend) => targetPortOf(port, backend)));
      const oldPorts = [...targets].filter((target) => target !== port.port);
      return (port.hostAddress === undefined ? anyAddresses : [port.hostAddress]).map((hostAddress) => ({
        ...proxiedPort({ ...port, hostAddress }, tasks),
        oldPorts,
      }));
    });
  });
}

function proxiedPort(
  { hostAddress, hostPort, protocol, port }: PortBinding,
  servers: readonly PolicyContainer[],
): ProxiedPort {
  return {
    family: familyOf(hostAddress),
    hostAddress: isUnspecified(hostAddress) ? undefined : hostAddress,
    hostPort,
    port: { protocol, number: port },
    servers,
  };
}
