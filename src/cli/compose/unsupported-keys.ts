import type { ComposeValue } from "./compose-value.ts";

const likeDocker = "Docker's stacks ignore it too";
const onlyWindows = "only Docker on Windows has it";

/** Keys that are accepted silently because they are informational or match the default behavior. */
const noOpKeys = ["expose", "ports.name", "ports.app_protocol"];

/** Service keys that are safe to ignore, with the explanation to show in the warning. */
const ignored = new Map(
  Object.entries({
    build: "each node needs the finished image",
    depends_on: "all services start at once",
    cgroup_parent: likeDocker,
    external_links: likeDocker,
    ipc: likeDocker,
    mac_address: likeDocker,
    pid: likeDocker,
    userns_mode: likeDocker,
    cgroupns_mode: likeDocker,
    credential_spec: onlyWindows,
    isolation: onlyWindows,
    oom_score_adj: "all tasks have the kernel's default",
    pull_policy: "each deployment pins the image's digest, and a node pulls what it lacks",
    "deploy.resources.reservations.generic_resources":
      "weft reserves only memory and CPUs: choose nodes by a constraint",
    "deploy.resources.reservations.devices":
      "weft reserves only memory and CPUs: use the service's key devices",
    "deploy.placement.preferences": "weft spreads tasks over all nodes that fit",
    "deploy.restart_policy.window": "a task that ran for 5 minutes counts as a success",
    "deploy.update_config.max_failure_ratio": "the first failure leads to the failure_action",
    "deploy.rollback_config": "a rollback follows update_config",
  }),
);

/** Suggested alternatives for unsupported keys. */
const hints = new Map(
  Object.entries({
    include: "give each file to stack deploy with its own -c",
    runtime: "all tasks have the node's usual runtime",
    volumes_from: "give both services the same named volume",
    group_add: "a task has one group: write user: USER:GROUP",
    template_driver: "weft fills in no templates: let the task's program read its variables and secrets",
  }),
);

/**
 * Reports keys that the translation never read. `x-` extension keys are allowed (compose-spec,
 * 11-extension.md), except for unknown `x-weft-` keys. An ignored key produces a single warning, however many
 * services use it.
 */
export function reportUnsupported(unread: readonly ComposeValue[]): void {
  const keyOf = ({ path }: ComposeValue) => (path[0] === "services" ? path.slice(2).join(".") : "");
  const values = unread.filter(
    (value) => !/^x-(?!weft-)/.test(value.path.at(-1) ?? "") && !noOpKeys.includes(keyOf(value)),
  );
  for (const value of values.filter((one) => !ignored.has(keyOf(one))))
    value.reject(
      `weft does not support this key: ${hints.get(value.path.at(-1) ?? "") ?? "remove it, unless it is misspelt"}`,
    );
  for (const [key, reason] of ignored) {
    const [first, ...others] = values.filter((value) => keyOf(value) === key);
    const more =
      others.length === 0 ? "" : `, also in ${others.length} more service${others.length === 1 ? "" : "s"}`;
    first?.warn(`weft ignores this key${more}: ${reason}`);
  }
}
