import type { Wanted } from "../../../linux/reconciler/index.ts";
import { announced, announcedEntry, type Driver } from "../../drivers/index.ts";
import { truncateDigests } from "../../policy-rules/index.ts";
import type { EndpointRecord, NetworkRecord, SandboxRecord } from "../records/records.ts";
import { driverEndpoint, driverNetwork } from "./driver-views.ts";
import { containerOf } from "./policies/members.ts";
import { namesOf, published } from "./resolver/resolver.ts";

/** Returns an endpoint's DNS entries and, on a global network, its announcement to other hosts. */
export function publishedNames(
  driver: Driver,
  network: NetworkRecord,
  endpoint: EndpointRecord,
  sandbox: SandboxRecord,
): readonly Wanted[] {
  const { id, macAddress, join } = endpoint;
  const spec = namesOf(network, endpoint, sandbox);
  const local = { object: published(spec) };
  if (network.scope !== "global") return [local];
  const { names, addresses } = spec;
  const { labels } = containerOf(sandbox);
  return [
    local,
    {
      object: announced({
        id,
        network: network.id,
        names,
        addresses,
        macAddress: driver.cluster === undefined ? undefined : macAddress,
        backend: join?.backend,
        labels: labels === undefined ? undefined : truncateDigests(labels),
        since: join?.since,
        announced: join?.result?.announced,
      }),
    },
  ];
}

/** Returns the announcements that share an endpoint's driver-specific data with other hosts. */
export function tableEntries(
  { tables }: Driver,
  network: NetworkRecord,
  endpoint: EndpointRecord,
): readonly Wanted[] {
  if (tables === undefined || network.scope !== "global") return [];
  return tables
    .entriesOf(driverNetwork(network), driverEndpoint(endpoint))
    .map((entry) => announcedEntry(network.id, entry));
}
