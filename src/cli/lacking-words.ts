// Commands and options of Docker that weft lacks. A guess such as "Did you mean kill?" for `pull` would mislead.

/** Words with spaces between them, and what their user should know. */
type Advice = Readonly<Record<string, string>>;

const lacksCommand = "weft lacks this command of Docker";
const lacksOption = "weft lacks this option of Docker";
const noSecrets = "weft has no secrets and configs: mount a file of the nodes with --mount";
const noLogin = "weft sends no logins to the nodes: pull private images on each node yourself";
const noLock = "weft does not lock a manager's records: encrypt its disk";
const ownCa = "weft's cluster always makes its own certificate authority";
const oneLogFormat = "weft has one format for logs: --log-opt limits their size";

const topLevel: Advice = {
  "build builder commit export history image images import load login logout manifest pull push rmi save search tag trust":
    "weft keeps no images: use Docker or Podman, whose containers get weft's networks by weft engine add",
  "secret config": noSecrets,
  volume: "weft manages no volumes: mount a directory with -v",
  plugin: "weft installs no plugins, but uses the network plugins that run on this host",
  system: "use weft info, weft events or weft network prune",
  compose: "use weft stack deploy, or docker compose with weft's networks after weft engine add docker",
  create: "use weft run -d, or weft sandbox create for a sandbox without a command",
  cp: "weft copies no files: mount a directory with -v, or use weft exec with tar",
  stats: "weft shows no use of resources: weft top lists a sandbox's processes",
  "pause unpause": "use weft kill with --signal SIGSTOP or SIGCONT",
  "rename update": "weft cannot change a sandbox: remove it, and run it again",
  "context --context -c": "weft has no contexts: -H selects the socket of a daemon on this host",
  "--debug -D --log-level -l": "set log-level in the daemon's configuration",
  "--tls --tlscacert --tlscert --tlskey --tlsverify": "weft's daemon has only a Unix socket",
  "checkpoint diff prune": lacksCommand,
  "--config": "the command line has no configuration; the daemon's is named by weft up --config",
};

const run: Advice = {
  "--entrypoint --platform --pull --quiet -q --disable-content-trust":
    "weft run starts a program, not an image: run images by Docker or Podman, or by weft service create --image",
  "--health-cmd --health-interval --health-retries --health-start-interval --health-start-period --health-timeout --no-healthcheck":
    "only services have health checks: use weft service create",
  "--log-driver": oneLogFormat,
  "--shm-size": "use --tmpfs /dev/shm:size=SIZE",
  "--label-file": "use --label for each label",
  "--volume-driver --volumes-from": "weft manages no volumes: mount a directory with -v",
  "--cpu-count --cpu-percent --cpu-period --cpu-quota --cpu-rt-period --cpu-rt-runtime --cpu-shares -c --cpuset-cpus --cpuset-mems":
    "weft limits processors only by --cpus",
  "--kernel-memory --memory-reservation --memory-swap --memory-swappiness --oom-kill-disable --oom-score-adj":
    "weft limits memory only by --memory",
  "--blkio-weight --blkio-weight-device --device-read-bps --device-read-iops --device-write-bps --device-write-iops --io-maxbandwidth --io-maxiops --storage-opt":
    "weft does not limit the use of disks",
  "--annotation --attach -a --cgroup-parent --cgroupns --cidfile --device --device-cgroup-rule --gpus --group-add --ipc --isolation --pid --runtime --sig-proxy --use-api-socket --userns --uts":
    lacksOption,
};

const service: Advice = {
  "--secret --secret-add --secret-rm --config --config-add --config-rm": noSecrets,
  "--reserve-cpu --reserve-memory --generic-resource --generic-resource-add --generic-resource-rm":
    "weft reserves no resources, and spreads tasks by their number: choose nodes with --constraint",
  "--placement-pref --placement-pref-add --placement-pref-rm --replicas-max-per-node":
    "weft spreads tasks evenly over all nodes that fit: choose nodes with --constraint, or use --mode global",
  "--rollback-delay --rollback-failure-action --rollback-max-failure-ratio --rollback-monitor --rollback-order --rollback-parallelism":
    "a rollback follows the options of updates, such as --update-delay",
  "--update-max-failure-ratio": "the first task that fails leads to the --update-failure-action",
  "--restart-window": "weft counts a task that ran for 5 minutes as a success",
  "--health-start-interval": "weft checks a starting task twice a second",
  "--max-concurrent": "weft has no jobs: use --restart-condition none for tasks that run once",
  "--group --group-add --group-rm": "a task has one group: use --user USER:GROUP",
  "--log-driver": oneLogFormat,
  "--with-registry-auth": noLogin,
  "--credential-spec --isolation": "only Docker on Windows has this option",
  "--oom-score-adj": lacksOption,
};

const clusterSettings: Advice = {
  "--autolock": noLock,
  "--external-ca": ownCa,
  "--dispatcher-heartbeat":
    "weft cluster update --heartbeat-timeout sets how long a node may be silent, and the heartbeats follow",
  "--max-snapshots --snapshot-interval": "weft keeps its records small by itself",
  "--task-history-limit": "weft always keeps the last 4 ended tasks of each replica",
};

const taskList: Advice = { "--no-resolve": "weft always prints names" };
const inspect: Advice = { "--pretty": "weft prints JSON: choose fields with --format" };
const stop: Advice = { "--signal -s": "use weft kill --signal, or weft run --stop-signal" };

/** The advice by the command in which the word is unknown. */
const lacking: Readonly<Record<string, Advice>> = {
  weft: topLevel,
  "weft run": run,
  "weft exec": { "--detach -d --detach-keys": "weft exec always runs in the foreground" },
  "weft ps": { "--last -n --latest -l": "weft ps -a lists the newest first", "--size -s": lacksOption },
  "weft logs": { "--details": lacksOption },
  "weft inspect": { "--size -s": lacksOption },
  "weft attach": { "--sig-proxy": lacksOption },
  "weft start": {
    "--attach -a --interactive -i --detach-keys": "use weft attach after weft start",
    "--checkpoint --checkpoint-dir": lacksOption,
  },
  "weft stop": stop,
  "weft restart": stop,
  "weft rm": { "--volumes -v": "weft rm always removes a sandbox's own files", "--link -l": lacksOption },
  "weft network create": {
    "--ingress": "create an overlay network with the name ingress",
    "--scope": "overlay networks belong to the cluster, and all others to one host",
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
  "weft node inspect": inspect,
  "weft node ps": taskList,
  "weft service create": service,
  "weft service update": service,
  "weft service inspect": inspect,
  "weft service ps": taskList,
  "weft service logs": {
    "--no-resolve --no-task-ids --no-trunc --details":
      "each line begins with the names of its task and its node, or with nothing for --raw",
  },
  "weft stack": { config: "weft prints no Compose files: use docker stack config" },
  "weft stack deploy": {
    "--with-registry-auth": noLogin,
    "--resolve-image": "weft never asks a registry for an image's digest: leave this option out",
  },
  "weft stack ps": taskList,
};

/** Returns what to do in place of a word of Docker that `command` lacks, such as `weft run`. Undefined for other words. */
export function adviceFor(command: string, word: string): string | undefined {
  return Object.entries(lacking[command] ?? {}).find(([words]) => words.split(" ").includes(word))?.[1];
}
