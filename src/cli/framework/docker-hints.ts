// Hints for unsupported Docker commands and flags, where a suggestion like "Did you mean kill?" would be
// misleading.

/** Maps space-separated command or flag names to a hint. */
type Hints = Readonly<Record<string, string>>;

const unsupportedCommand = "weft does not support this Docker command";
const unsupportedOption = "weft does not support this Docker option";
export const noGpus = "GPUs are not supported. Remove the GPU request, or run this container with Docker";
const noBuilds = "weft only runs images. Build and push them with Docker, Podman or Buildah";
const noTemplates = "weft stores the data as is, without external drivers or templating";
const noLock = "locking managers is not supported. Use disk encryption instead";
const ownCa = "weft clusters always generate their own certificate authority";
const oneLogFormat = "log drivers are not supported. Use --log-opt to limit log size";

const topLevel: Hints = {
  "build builder commit export history manifest push save search trust": noBuilds,
  plugin: "weft does not install plugins, but can use network plugins already running on this host",
  compose: "use weft stack deploy, or run weft engine add docker to use weft networks with docker compose",
  cp: "copying files is not supported. Mount a directory with -v, or use weft exec with tar",
  "pause unpause": "use weft kill with --signal SIGSTOP or SIGCONT",
  "rename update": "containers cannot be modified. Remove and recreate the container instead",
  "--debug -D --log-level -l": "set log-level in the daemon's configuration",
  "--tls --tlscacert --tlscert --tlskey --tlsverify":
    "the daemon only listens on a Unix socket. For remote hosts, use -H ssh://USER@HOST",
  "checkpoint diff prune": unsupportedCommand,
  "--config": "the CLI has no configuration file. To configure the daemon, use weft up --config",
};

const run: Hints = {
  "--platform": "weft pulls the image for this host's architecture",
  "--disable-content-trust": "weft follows the host's /etc/containers/policy.json",
  "--log-driver": oneLogFormat,
  "--label-file": "use --label for each label",
  "--volume-driver --volumes-from":
    "only the local volume driver is supported. To share a volume, mount it by name with -v",
  "--cpu-count --cpu-percent --cpu-period --cpu-quota --cpu-rt-period --cpu-rt-runtime --cpu-shares -c --cpuset-cpus --cpuset-mems":
    "the only supported CPU limit is --cpus",
  "--kernel-memory --memory-reservation --memory-swap --memory-swappiness --oom-kill-disable --oom-score-adj":
    "the only supported memory limit is --memory",
  "--blkio-weight --blkio-weight-device --device-read-bps --device-read-iops --device-write-bps --device-write-iops --io-maxbandwidth --io-maxiops --storage-opt":
    "disk I/O and storage limits are not supported",
  "--annotation --attach -a --cgroup-parent --cgroupns --cidfile --device-cgroup-rule --ipc --isolation --pid --runtime --sig-proxy --use-api-socket --userns --uts":
    unsupportedOption,
  "--gpus": noGpus,
};

const service: Hints = {
  "--gpus": noGpus,
  "--generic-resource --generic-resource-add --generic-resource-rm":
    "only memory and CPUs can be reserved, and GPUs are not supported. Use --constraint to select nodes",
  "--rollback-max-failure-ratio": "the first task failure triggers --rollback-failure-action",
  "--update-max-failure-ratio": "the first task failure triggers --update-failure-action",
  "--restart-window": "a task is considered successful after running for 5 minutes",
  "--max-concurrent": "a job's replicas run in parallel. Use --replicas-max-per-node to limit them",
  "--log-driver": oneLogFormat,
  "--credential-spec --isolation": "this option only applies to Docker on Windows",
  "--oom-score-adj": unsupportedOption,
};

const clusterSettings: Hints = {
  "--autolock": noLock,
  "--external-ca": ownCa,
  "--dispatcher-heartbeat":
    "the heartbeat interval is derived from the timeout. Use weft cluster update --heartbeat-timeout",
  "--max-snapshots --snapshot-interval": "weft compacts the cluster state automatically",
  "--task-history-limit": "task history is fixed at 4 finished tasks per replica",
};

const taskList: Hints = { "--no-resolve": "weft always prints names" };
const projectName: Hints = {
  "-p --project-name": "pass the name as an argument, as in weft stack deploy NAME",
};
const inspect: Hints = { "--pretty": "output is JSON. Use --format to select fields" };
const stop: Hints = { "--signal -s": "use weft kill --signal, or weft run --stop-signal" };

/** Hints keyed by parent command. */
const hintsByCommand: Readonly<Record<string, Hints>> = {
  weft: topLevel,
  "weft run": run,
  "weft create": run,
  "weft exec": { "--detach -d --detach-keys": "weft exec always runs in the foreground" },
  "weft ps": {
    "--last -n --latest -l": "use weft ps -a, which lists the newest containers first",
    "--size -s": unsupportedOption,
  },
  "weft logs": { "--details": unsupportedOption },
  "weft inspect": { "--size -s": unsupportedOption },
  "weft attach": { "--sig-proxy": unsupportedOption },
  "weft start": {
    "--attach -a --interactive -i --detach-keys": "use weft attach after weft start",
    "--checkpoint --checkpoint-dir": unsupportedOption,
  },
  "weft stop": stop,
  "weft restart": stop,
  "weft rm": {
    "--link -l": unsupportedOption,
  },
  "weft network create": {
    "--ingress": "create an overlay network named ingress instead",
  },
  "weft cluster": { "unlock unlock-key": noLock },
  "weft cluster init": {
    ...clusterSettings,
    "--force-new-cluster": "use weft cluster backup, and then weft cluster restore",
  },
  "weft cluster update": clusterSettings,
  "weft cluster join": {
    "--availability": "run weft node update --availability on a manager instead",
    "--listen-addr": "use --advertise-addr. All managers listen on the same port as the first manager",
  },
  "weft cluster ca": {
    "--ca-cert --ca-key --external-ca": ownCa,
    "--cert-expiry": "use weft cluster update --cert-expiry",
    "--detach -d --quiet -q": "CA rotation always runs in the background",
  },
  "weft context": {
    update: "remove and recreate the context instead",
    "export import": "contexts only store an address, which you can view with weft context ls",
  },
  "weft context create": { "--docker --from": "use --host ssh://USER@HOST" },
  "weft node inspect": inspect,
  "weft node ps": taskList,
  "weft service create": { ...service, "--image": "pass the image as the first argument after the options" },
  "weft service update": service,
  "weft service inspect": inspect,
  "weft service ps": taskList,
  "weft service logs": {
    "--no-resolve --no-task-ids --no-trunc --details":
      "lines are prefixed with the task and node name. Use --raw to omit the prefix",
  },
  "weft stack": {
    "-f --file -c --compose-file --env-file --profile":
      "put it after deploy or config, as in weft stack deploy -f FILE. Other commands take the stack's name",
    ...projectName,
  },
  "weft stack deploy": projectName,
  "weft stack config": { "--skip-interpolation": unsupportedOption },
  "weft image": { "build history push save": noBuilds },
  "weft image pull": {
    "--platform": "weft pulls the image for this host's architecture",
    "--all-tags -a": unsupportedOption,
  },
  "weft image import": {
    "--change -c --message -m --platform": "pass the command and its options to weft run instead",
  },
  "weft secret create": { "--driver -d --template-driver": noTemplates },
  "weft config create": { "--template-driver": noTemplates },
  "weft secret inspect": inspect,
  "weft config inspect": inspect,
  "weft stack ps": taskList,
};

/** Returns the hint, if any, for a Docker flag or subcommand that `command` doesn't support. */
export function dockerHintFor(command: string, name: string): string | undefined {
  const shortForm = command.replace("weft container ls", "weft ps").replace("weft container", "weft");
  return Object.entries(hintsByCommand[shortForm] ?? {}).find(([names]) =>
    names.split(" ").includes(name),
  )?.[1];
}
