// Compose service keys for replicas, placement, restarts and rolling updates (compose-spec, deploy.md).

import { parseSchedule, type ServiceSpecInput } from "../../api/index.ts";
import { isGlobal, serviceModes } from "../../api/status/index.ts";
import type { ComposeValue } from "./compose-value.ts";

/** Reads a service's `deploy` section and its legacy equivalents. */
export function deploymentOf(service: ComposeValue): Omit<ServiceSpecInput, "Name"> {
  const deploy = service.get("deploy");
  const placement = deploy?.get("placement");
  const reservations = deploy?.get("resources")?.get("reservations");
  const mode = deploy?.get("mode")?.oneOf(...serviceModes);
  const schedule = service.get("x-weft-schedule");
  schedule?.parse(parseSchedule);
  const jobMode = isGlobal({ Mode: mode ?? "replicated" }) ? "global-job" : "replicated-job";
  return {
    Mode: schedule === undefined ? mode : jobMode,
    Schedule: schedule?.text(),
    Replicas: firstDefined(deploy?.get("replicas"), service.get("scale"))?.count(),
    Labels: deploy?.get("labels")?.record(),
    EndpointMode: deploy?.get("endpoint_mode")?.oneOf("vip", "dnsrr"),
    Constraints: [...(placement?.get("constraints")?.texts() ?? []), ...platformOf(service.get("platform"))],
    SpreadOver: placement?.get("preferences")?.items().flatMap(spreadLabelOf),
    MaxReplicasPerNode: placement?.get("max_replicas_per_node")?.count(),
    Reservations: {
      Memory: firstDefined(reservations?.get("memory"), service.get("mem_reservation"))?.bytes(),
      NanoCpus: reservations?.get("cpus")?.billionths(),
    },
    Update: rolloutOf(deploy?.get("update_config")),
    Rollback: rolloutOf(deploy?.get("rollback_config")),
    Restart: restartOf(service),
  };
}

function rolloutOf(config: ComposeValue | undefined): ServiceSpecInput["Update"] {
  if (config === undefined) return undefined;
  return {
    Parallelism: config.get("parallelism")?.count(),
    Delay: config.get("delay")?.seconds(),
    Order: config.get("order")?.oneOf("stop-first", "start-first"),
    FailureAction: config.get("failure_action")?.oneOf("pause", "continue", "rollback"),
    Monitor: config.get("monitor")?.seconds(),
  };
}

/** Swarm accepts any value but only acts on labels, so other values are not an error. */
function spreadLabelOf(preference: ComposeValue): readonly string[] {
  const spread = preference.get("spread");
  const label = spread?.text() ?? "";
  if (/^(node|engine)\.labels\../i.test(label)) return [label];
  spread?.warn("key ignored. Tasks can only be spread over a node label, such as node.labels.zone");
  return [];
}

/** Like `??`, but both arguments are evaluated, so neither Compose key is reported as unsupported. */
export function firstDefined(
  preferred: ComposeValue | undefined,
  legacy: ComposeValue | undefined,
): ComposeValue | undefined {
  return preferred ?? legacy;
}

/** Converts `platform` to placement constraints, because weft doesn't emulate other architectures. */
function platformOf(platform: ComposeValue | undefined): readonly string[] {
  const [os, architecture] = platform?.text().split("/") ?? [];
  return [
    ...(os ? [`node.platform.os==${os}`] : []),
    ...(architecture ? [`node.platform.arch==${architecture}`] : []),
  ];
}

/** Reads the restart policy. */
function restartOf(service: ComposeValue): ServiceSpecInput["Restart"] {
  const policy = service.get("deploy")?.get("restart_policy");
  const legacy = service.get("restart")?.parse((text) => {
    const [whole, word, attempts] =
      /^(no|false|always|unless-stopped|on-failure|)(?::(\d+))?$/.exec(text) ?? [];
    if (whole === undefined) throw new Error("must be no, always, unless-stopped or on-failure[:N]");
    if (word === "on-failure") return { Condition: word, MaxAttempts: Number(attempts ?? 0) } as const;
    return word === "no" || word === "false" ? ({ Condition: "none" } as const) : undefined;
  });
  return policy === undefined
    ? legacy
    : {
        Condition: policy.get("condition")?.oneOf("any", "on-failure", "none"),
        Delay: policy.get("delay")?.seconds(),
        MaxAttempts: policy.get("max_attempts")?.count(),
      };
}
