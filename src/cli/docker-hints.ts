// Hints for unsupported Docker commands and flags, where a suggestion like "Did you mean kill?" would be
// misleading.

/** Maps space-separated command or flag names to a hint. */
type Hints = Readonly<Record<string, string>>;

const unsupportedCommand = "weft lacks this command of Docker";
const unsupportedOption = "weft lacks this option of Docker";
const noBuilds = "weft only runs images: build and push them with Docker, Podman or Buildah";
const noTemplates = "weft keeps the data itself, as it is";
const noLock = "weft does not lock a manager's records: encrypt its disk";
const ownCa = "weft's cluster always makes its own certificate authority";
const oneLogFormat = "weft has one format for logs: --log-opt limits their size";

const topLevel: Hints = {
  "build builder commit export history manifest push save search trust": noBuilds,
  plugin: "weft installs no plugins, but uses the network plugins that run on this host",
  system: "use weft info, weft events or weft network prune",
  compose: "use weft stack deploy, or docker compose with weft's networks after weft engine add docker",
  cp: "weft copies no files: mount a directory with -v, or use weft exec with tar",
  "pause unpause": "use weft kill with --signal SIGSTOP or SIGCONT",
  "rename update": "weft cannot change a sandbox: remove it, and run it again",
  "--debug -D --log-level -l": "set log-level in the daemon's configuration",
  "--tls --tlscacert --tlscert --tlskey --tlsverify":
    "weft's daemon has only a Unix socket: reach other hosts by -H ssh://USER@HOST",
  "checkpoint diff prune": unsupportedCommand,
  "--config": "the command line has no configuration; the daemon's is named by weft up --config",
};

const run: Hints = {
  "--platform": "weft pulls the image for this host's architecture",
  "--disable-content-trust": "weft follows the host's /etc/containers/policy.json",
  "--log-driver": oneLogFormat,
  "--label-file": "use --label for each label",
  "--volume-driver --volumes-from":
    "weft has only the volume driver local, and a volume is shared by its name: use -v",
  "--cpu-count --cpu-percent --cpu-period --cpu-quota --cpu-rt-period --cpu-rt-runtime --cpu-shares -c --cpuset-cpus --cpuset-mems":
    "weft limits processors only by --cpus",
  "--kernel-memory --memory-reservation --memory-swap --memory-swappiness --oom-kill-disable --oom-score-adj":
    "weft limits memory only by --memory",
  "--blkio-weight --blkio-weight-device --device-read-bps --device-read-iops --device-write-bps --device-write-iops --io-maxbandwidth --io-maxiops --storage-opt":
    "weft does not limit the use of disks",
  "--annotation --attach -a --cgroup-parent --cgroupns --cidfile --device-cgroup-rule --gpus --group-add --ipc --isolation --pid --runtime --sig-proxy --use-api-socket --userns --uts":
    unsupportedOption,
};

const service: Hints = {
  "--generic-resource --generic-resource-add --generic-resource-rm":
    "weft reserves only memory and CPUs: choose nodes with --constraint",
  "--placement-pref --placement-pref-add --placement-pref-rm":
    "weft spreads tasks evenly over all nodes that fit: choose nodes with --constraint, or use --mode global",
  "--rollback-delay --rollback-failure-action --rollback-max-failure-ratio --rollback-monitor --rollback-order --rollback-parallelism":
    "a rollback follows the options of updates, such as --update-delay",
  "--update-max-failure-ratio": "the first task that fails leads to the --update-failure-action",
  "--restart-window": "weft counts a task that ran for 5 minutes as a success",
  "--max-concurrent": "weft has no jobs: use --restart-condition none for tasks that run once",
  "--group --group-add --group-rm": "a task has one group: use --user USER:GROUP",
  "--log-driver": oneLogFormat,
  "--credential-spec --isolation": "only Docker on Windows has this option",
  "--oom-score-adj": unsupportedOption,
};

const clusterSettings: Hints = {
  "--autolock": noLock,
  "--external-ca": ownCa,
  "--dispatcher-heartbeat":
    "weft cluster update --heartbeat-timeout sets how long a node may be silent, and the heartbeats follow",
  "--max-snapshots --snapshot-interval": "weft keeps its records small by itself",
  "--task-history-limit": "weft always keeps the last 4 ended tasks of each replica",
};

const taskList: Hints = { "--no-resolve": "weft always prints names" };
const inspect: Hints = { "--pretty": "weft prints JSON: choose fields with --format" };
const stop: Hints = { "--signal -s": "use weft kill --signal, or weft run --stop-signal" };

/** Hints keyed by parent command. */
const hintsByCommand: Readonly<Record<string, Hints>> = {
  weft: topLevel,
  "weft run": run,
  "weft create": run,
  "weft exec": { "--detach -d --detach-keys": "weft exec always runs in the foreground" },
  "weft ps": { "--last -n --latest -l": "weft ps -a lists the newest first", "--size -s": unsupportedOption },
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
    "--ingress": "create an overlay network with the name ingress",
  },
  "weft cluster": { "unlock unlock-key": noLock },
  "weft cluster init": {
    ...clusterSettings,
    "--force-new-cluster": "use weft cluster backup, and then weft cluster restore",
  },
  "weft cluster update": clusterSettings,
  "weft cluster join": {
    "--availability": "only a manager decides that: run weft node update --availability there",
    "--listen-addr": "use --advertise-addr; all managers have the port of the first one",
  },
  "weft cluster ca": {
    "--ca-cert --ca-key --external-ca": ownCa,
    "--cert-expiry": "use weft cluster update --cert-expiry",
    "--detach -d --quiet -q": "weft always replaces the authority in the background",
  },
  "weft context": {
    update: "remove the context, and create it again",
    "export import": "a context is only an address: see weft context ls",
  },
  "weft context create": { "--docker --from": "use --host ssh://USER@HOST" },
  "weft node inspect": inspect,
  "weft node ps": taskList,
  "weft service create": { ...service, "--image": "the image is the first word after the options" },
  "weft service update": service,
  "weft service inspect": inspect,
  "weft service ps": taskList,
  "weft service logs": {
    "--no-resolve --no-task-ids --no-trunc --details":
      "each line begins with the names of its task and its node, or with nothing for --raw",
  },
  "weft stack config": { "--skip-interpolation": unsupportedOption },
  "weft image": { "build history push save": noBuilds },
  "weft image pull": {
    "--platform": "weft pulls the image for this host's architecture",
    "--all-tags -a": unsupportedOption,
  },
  "weft image import": {
    "--change -c --message -m --platform": "give the command and its settings to weft run",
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
