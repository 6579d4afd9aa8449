import type { ComposeValue } from "./compose-value.ts";

const likeDocker = "Docker's stacks ignore it too";

/** The keys of a service without which it still does its work, and what the user should know about each. */
const ignored = new Map(
  Object.entries({
    build: "each node needs the finished image",
    depends_on: "all services start at once",
    restart: "use deploy.restart_policy",
    container_name: "weft names the tasks",
    expose: "services on one network reach all ports of each other",
    links: "services on one network find each other by name",
    cgroup_parent: likeDocker,
    devices: likeDocker,
    external_links: likeDocker,
    ipc: likeDocker,
    mac_address: likeDocker,
    pid: likeDocker,
    privileged: likeDocker,
    security_opt: likeDocker,
    shm_size: likeDocker,
    userns_mode: likeDocker,
    "ports.name": "it only describes the port",
    "ports.app_protocol": "it only describes the port",
    "healthcheck.start_interval": "weft checks a starting task twice a second",
    "deploy.resources.reservations": "weft spreads tasks by their number",
    "deploy.placement.preferences": "weft spreads tasks over all nodes that fit",
    "deploy.restart_policy.window": "a task that ran for 5 minutes counts as a success",
    "deploy.update_config.max_failure_ratio": "the first failure leads to the failure_action",
    "deploy.rollback_config": "a rollback follows update_config",
  }),
);

/** What to write in place of some keys that are refused. */
const advice = new Map(
  Object.entries({
    secrets: "mount a file of the nodes with volumes",
    configs: "mount a file of the nodes with volumes",
    extends: "use an anchor of YAML",
    mem_limit: "use deploy.resources.limits.memory",
    cpus: "use deploy.resources.limits.cpus",
    scale: "use deploy.replicas",
  }),
);

/** Reports a key that the translation has not read. Keys that begin with `x-` are the user's own (compose-spec, 11-extension.md). */
export function reportUnsupported(value: ComposeValue): void {
  const { path } = value;
  if (path.at(-1)?.startsWith("x-")) return;
  const isOfService = path[0] === "services";
  const key = path.slice(isOfService ? 2 : 0).join(".");
  const reason = isOfService ? ignored.get(key) : undefined;
  if (reason !== undefined) value.warn(`weft ignores this key: ${reason}`);
  else
    value.refuse(`weft does not support this key: ${advice.get(key) ?? "check its spelling, or remove it"}`);
}
