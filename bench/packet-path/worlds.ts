import { bareCluster, bareHost } from "./bare-sites.ts";
import { dockerCluster, dockerHost } from "./docker-sites.ts";
import type { WithSite } from "./site.ts";
import { weftCluster, weftHost } from "./weft-sites.ts";

/** A configuration to measure. Each world has its own hosts, so its rules can't slow down another world. */
export interface World {
  readonly name: string;
  readonly sites: readonly WithSite[];
  /** The world to compare with, on every path that both have. */
  readonly baseline?: World;
}

const bare: World = { name: "Bare kernel", sites: [bareHost, bareCluster] };
const docker: World = { name: "Docker", sites: [dockerHost, dockerCluster] };
const weft: World = { name: "weft", sites: [weftHost(), weftCluster()], baseline: docker };
const policy: World = {
  name: "weft with a policy",
  sites: [weftHost({ policyRules: 1 }), weftCluster({ policyRules: 1 })],
  baseline: weft,
};

/** The columns in the table of times. To measure another configuration, add it here. */
export const mainWorlds: readonly World[] = [bare, docker, weft, policy];

/** Worlds that should be exactly as fast as their baselines. The control shows the measurement error. */
export const checkWorlds: readonly World[] = [
  { name: "10,000 ports", sites: [weftHost({ unusedPorts: 10_000 })], baseline: weft },
  { name: "10,000 rules", sites: [weftHost({ policyRules: 10_000 })], baseline: policy },
  { name: "Control: weft", sites: [weftHost()], baseline: weft },
];
