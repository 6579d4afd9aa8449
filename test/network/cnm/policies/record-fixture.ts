import assert from "node:assert/strict";
import {
  type Id,
  isIpv4,
  macFromIpv4,
  parseAddress,
  parseInterfaceAddress,
  parseMac,
  parsePrefix,
} from "../../../../src/core/index.ts";
import type { Effect } from "../../../../src/linux/kernel/index.ts";
import type { CnmContext } from "../../../../src/network/cnm/context/context.ts";
import { recordedPolicies } from "../../../../src/network/cnm/plans/policies/members.ts";
import { newPolicyState } from "../../../../src/network/cnm/plans/policies/policy-state.ts";
import { PolicyEvaluator } from "../../../../src/network/cnm/policies/evaluator.ts";
import type {
  NetworkRecord,
  RemoteRecord,
  SandboxRecord,
} from "../../../../src/network/cnm/records/records.ts";
import { Tables } from "../../../../src/network/cnm/records/tables.ts";
import type { DriverBridging, DriverNetwork } from "../../../../src/network/drivers/index.ts";
import type { Policy } from "../../../../src/network/policy-rules/index.ts";
import type { PortBinding } from "../../../../src/network/ports/index.ts";
import { FixedFacts } from "../../../linux/facts/fixed-facts.ts";
import { networkRecord, sandboxRecord } from "../samples.ts";

export const bridging: DriverBridging = {
  bridgeOf: ({ name }) => ({ name: `br-${name}` }),
  portOf: (id) => `veth-${id}`,
};

/** Test records use their names as IDs. */
export const idOf = (name: string) => name as Id; // only compared

/** Returns a binding from a host port to container port 80. */
export function binding(hostAddress: string, hostPort: number): PortBinding {
  return { protocol: "tcp", hostAddress: parseAddress(hostAddress), hostPort, port: 80 };
}

/** Returns the sandbox fields of a Docker container attached to docker_gwbridge. */
export function onGwBridge(address: string, ...engineBindings: PortBinding[]): Partial<SandboxRecord> {
  const gatewayPort = {
    link: "veth-gateway",
    mac: parseMac("02:00:00:00:00:01"),
    addresses: [parseAddress(address)],
  };
  return { handover: true, externalIdentity: "there", gatewayPort, engineBindings };
}

/**
 * Builds network and container records without running a controller. The Nth network uses 10.N.0.0/24, and
 * the host's address is 192.0.2.1.
 */
export class RecordFixture {
  readonly tables = new Tables();
  readonly facts = new FixedFacts();
  readonly effects: Effect[] = [];
  readonly context: CnmContext;
  now = 0;

  constructor() {
    const { tables, facts } = this;
    facts.sysctls.set("net/bridge/bridge-nf-call-iptables", "0");
    facts.localAddresses = ["192.0.2.1", "10.1.0.1"].map((one) => ({ address: parseAddress(one) }));
    const underlay = { of: ({ options }: DriverNetwork) => options.parent && { link: options.parent } };
    this.context = {
      ...{ tables, facts, policyState: newPolicyState(), clock: { now: () => this.now } },
      drivers: new Map([
        ["bridge", { bridging, underlay }],
        ["macvlan", {}],
      ]),
      paths: { netns: (id: Id) => id },
      replan: async () => ({}),
      reconciler: {
        runEffects: async (effects: Effect[]) => this.effects.push(...effects),
      },
    } as unknown as CnmContext; // no other fields are read
  }

  network(name: string, more: Partial<NetworkRecord> = {}): NetworkRecord {
    const pool = parsePrefix(`10.${this.tables.networks.size + 1}.0.0/24`);
    const network = networkRecord(name, {
      id: idOf(name),
      pools: [{ family: 4, addressSpace: "", poolId: "", pool, auxAddresses: {}, data: {}, leases: [] }],
      ...more,
    });
    this.tables.networks.set(network);
    return network;
  }

  /** Adds a local container. `addresses` maps network names to its addresses. */
  container(
    name: string,
    addresses: Readonly<Record<string, string>>,
    more: Partial<SandboxRecord> = {},
  ): SandboxRecord {
    const sandbox = sandboxRecord(name, {
      id: idOf(name),
      hostname: name,
      ipv6: false,
      dnsPort: 1,
      labels: { given: {}, ofImage: {} },
      ...more,
    });
    this.tables.sandboxes.set(sandbox);
    for (const [order, [network, address]] of Object.entries(addresses).entries()) {
      const id = idOf(`${name}-${network}`);
      const result = {
        gateways: [parseAddress(address.replace(/\d+$/, "1"))],
        staticRoutes: [],
        disableGatewayService: false,
      };
      this.tables.endpoints.set({
        ...{ id, network: idOf(network), name, state: "connected", aliases: [], options: {} },
        addresses: [{ poolId: "", address: parseInterfaceAddress(`${address}/24`) }],
        macAddress: parseMac("02:00:00:00:00:02"),
        join: { sandbox: sandbox.id, ifname: "eth0", order, priority: 0, result },
      });
    }
    return sandbox;
  }

  /** Adds a container on another host. */
  remote(name: string, network: string, address: string, more: Partial<RemoteRecord> = {}): void {
    const own = parseAddress(address);
    this.tables.remotes.set({
      ...{ id: idOf(name), network: idOf(network), node: idOf("west"), names: [name], labels: "" },
      ...{
        addresses: [own],
        macAddress: isIpv4(own) ? macFromIpv4(own) : assert.fail(),
        vtep: parseAddress("192.0.2.2"),
      },
      ...more,
    });
  }

  /** Gives a network a single policy, which denies all traffic unless `more` overrides it. */
  setPolicy(network: string, more: Partial<Policy> = {}): void {
    const { scope } = this.tables.findNetwork(network);
    const policies = [{ name: network, network, select: {}, ingress: [], egress: [], ...more }];
    this.tables.policies.set({ id: idOf(network), scope, network, number: 1, policies });
  }

  get policiesOf() {
    return recordedPolicies(this.context);
  }

  judge(): PolicyEvaluator {
    return new PolicyEvaluator(this.context, this.policiesOf);
  }
}
