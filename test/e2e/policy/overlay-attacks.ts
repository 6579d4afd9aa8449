import type { Id } from "../../../src/core/index.ts";
import { parseAddress } from "../../../src/core/index.ts";
import type { NetworkOptions } from "../../../src/index.ts";
import { gatewaysOf, neighborAddresses, underlayOf, withOverlay } from "../overlay-fixture.ts";
import { attackPolicies } from "./policy-attacks.ts";

/** Runs the policy attacks on an overlay. The victims are on another host unless `isLocal` is set. */
export function attackOverlay(options: NetworkOptions["options"], isLocal = false): Promise<void> {
  return withOverlay(
    "ipv4",
    async ({ hosts: [one, two], neighbor }) => {
      // The test hosts do not share IPAM, so reserve host 1's addresses on host 2 to avoid duplicates.
      const placeholders = await Promise.all(
        [1, 2, 3].map((number) => two.network.createEndpoint(`placeholder${number}`)),
      );
      const announce = async () => {
        for (const endpoint of placeholders.splice(0)) await endpoint.delete();
        for (const [from, to, number] of [
          [one, two, 1],
          [two, one, 2],
        ] as const) {
          const members = from.host.controller.policies
            .members(from.network.id)
            .filter(({ name }) => name !== "box");
          const origin = {
            network: to.network.id,
            node: `${number}0`.padEnd(64, "0") as Id,
            vtep: parseAddress(underlayOf(number).ipv4),
            epoch: `host ${number}`,
          }; // 64 hexadecimal digits
          await to.host.controller.updateRemotes(
            members.flatMap(({ id, name, addresses, labels, local }) => {
              const { macAddress } = local?.endpoint ?? {};
              return macAddress === undefined
                ? []
                : {
                    kind: "endpoint",
                    endpoint: { ...origin, id, names: [name], addresses, labels, macAddress },
                  };
            }),
          );
        }
      };
      const outside = { netns: neighbor.path, link: "eth0", addresses: neighborAddresses };
      await attackPolicies({
        near: one,
        far: isLocal ? one : two,
        gateways: gatewaysOf(1),
        outside,
        announce,
      });
    },
    options,
  );
}
