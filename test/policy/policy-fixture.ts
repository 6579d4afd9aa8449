import { type IpAddress, parseAddress } from "../../src/core/index.ts";
import type { conntrack } from "../../src/linux/kernel/netlink/index.ts";
import type { Policy } from "../../src/network/policy-rules/index.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";

/** Allows ingress to role=db containers only from role=api, on port 5432. */
export const dbPolicy: Policy = {
  name: "db",
  network: "front",
  select: { labels: { role: "db" } },
  ingress: [{ from: [{ labels: { role: "api" } }], ports: [5432] }],
};

/**
 * An in-memory cluster with the containers `web` and `api` on the manager and `db` on the worker. Each
 * container's `role` label is its name.
 */
export async function policyFixture() {
  const fixture = await ServiceFixture.create(2);
  const during = <T>(work: Promise<T>) => fixture.cluster.during(work);
  const addresses = new Map<string, IpAddress>();
  const run = async (number: number, name: string, networkName = "front") => {
    const { controller } = fixture.host(number);
    const network = controller.network(networkName);
    const sandbox = await during(
      controller.createSandbox(name, {
        endpoints: [{ network }],
        labels: { given: { role: name }, ofImage: {} },
      }),
    );
    for (const member of controller.policies.members(network.id))
      addresses.set(member.name, member.addresses[0] ?? parseAddress("::"));
    await fixture.pass(1);
    return sandbox;
  };
  const sandboxes = { web: await run(1, "web"), api: await run(1, "api"), db: await run(2, "db") };
  const address = (name: string) => addresses.get(name) ?? parseAddress(name);
  return {
    ...{ fixture, during, run, address, sandboxes },
    apply: (Policies: Policy[], { DryRun = false, on = 1 } = {}) =>
      during(fixture.host(on).policies.applyPolicies({ Policies, DryRun })),
    /** Returns the addresses for which a host's kernel restricts ingress. */
    closedOn: (number: number) =>
      fixture
        .host(number)
        .kernel.all()
        .flatMap(({ object }) =>
          object.kind === "nft-element" && object.set === "policy/ingress4" ? object.element.key : [],
        ),
    /** Builds the conntrack entry for a TCP connection between two containers. */
    flow(
      id: number,
      client: string,
      server: string,
      port: number,
      more: Partial<conntrack.Flow> = {},
    ): conntrack.Flow {
      const tuple = (from: string, sourcePort: number, to: string, destinationPort: number) => ({
        protocol: 6,
        source: address(from),
        sourcePort,
        destination: address(to),
        destinationPort,
      });
      return {
        id,
        status: 0,
        original: tuple(client, 40_000 + id, server, port),
        reply: tuple(server, port, client, 40_000 + id),
        ...more,
      };
    },
  };
}
