import type { ClusterFeature } from "../cluster/index.ts";
import { notificationFeature, probeFeature } from "../diagnostics/index.ts";
import { policyFeature } from "../policy/index.ts";
import { serviceFeature } from "../services/index.ts";
import { secretFeature } from "../services/secrets/index.ts";

/** Cluster features beyond node membership and overlay networks. */
export const features: readonly ClusterFeature[] = [
  serviceFeature,
  secretFeature,
  policyFeature,
  probeFeature,
  notificationFeature,
];
