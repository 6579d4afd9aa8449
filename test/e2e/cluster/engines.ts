import assert from "node:assert/strict";
import path from "node:path";
import type { TestLab } from "../../cli/lab/test-lab.ts";
import { podman5 } from "../../support/peers/conda.ts";
import { type DockerRelease, newestDocker } from "../../support/peers/docker-releases.ts";
import { findProgram } from "../../support/peers/programs.ts";
import type { TestNode } from "./test-cluster.ts";

/** File holding the PATH entries for a node's Docker release. Persists across reboots. */
const dockerPath = "/var/lib/docker-path";

/** The dockerd option that selects the containerd image store, which is the default since Docker 29. */
export const containerdStore = "--feature containerd-snapshotter=true";

/** Returns a script that starts Docker Engine on a node and waits until it responds. */
export const startDocker = (
  options = "",
) => `dockerd --data-root /var/lib/docker-test --exec-root /run/docker-test ${options} \\
  > /run/dockerd.log 2>&1 &
timeout 180 sh -c 'until docker version; do sleep 0.1; done' > /dev/null 2>&1 || { tail /run/dockerd.log >&2; false; }`;
/** Returns a script that signals dockerd and waits for it to exit, so that a new one can start. */
export const stopDocker = (signal: "KILL" | "TERM") => `pid=$(cat /run/docker.pid); kill -s ${signal} $pid
timeout 60 sh -c "while [ -e /proc/$pid ]; do sleep 0.1; done"`;

export const shell = (lab: TestLab, { name }: TestNode, line: string) =>
  lab.ok("exec", name, "sh", "-c", `[ ! -e ${dockerPath} ] || PATH=$(cat ${dockerPath}):$PATH\n${line}`);

/** Sets up Docker on a node as described in docs/guides/docker.md, and imports the `box` image. */
export async function addDocker(
  lab: TestLab,
  node: TestNode,
  release: DockerRelease = newestDocker,
  options = "",
): Promise<void> {
  await installDocker(lab, node, release, options);
  await node.ok("engine", "add", "docker");
}

/** Starts Docker on a node and imports the `box` image, without registering the engine with weft. */
export async function installDocker(
  lab: TestLab,
  node: TestNode,
  release = newestDocker,
  options = "",
): Promise<void> {
  await shell(lab, node, `echo '${release.dirs().join(path.delimiter)}' > ${dockerPath}`);
  await shell(lab, node, `${startDocker(options)}\ntar -C /var/lib/rootfs -c . | docker import - box`);
}

/** Removes the Docker integration from a node and stops dockerd. */
export async function removeDocker(lab: TestLab, node: TestNode): Promise<void> {
  // Remove one at a time: Docker 20.10 miscounts a network's endpoints on concurrent removal.
  await shell(lab, node, "docker ps -aq | xargs -r -n 1 docker rm --force");
  await node.ok("engine", "rm", "--force", "docker");
  assert.equal(await shell(lab, node, "docker network ls --quiet --filter driver=weft"), "");
  await shell(
    lab,
    node,
    "docker network prune --force; kill $(pidof dockerd containerd); while pidof dockerd containerd; do sleep 0.1; done",
  );
}

/** A Podman version that can be installed on a node. */
export interface PodmanRelease {
  readonly major: number;
  /** Returns a script that installs this version as the node's `podman`. */
  install(): string;
}

/** Debian 12's Podman. */
export const podman4Release: PodmanRelease = { major: 4, install: () => `test -x ${findProgram("podman")}` };

/** conda-forge's Podman. It defaults to paths under its prefix, so point it at the standard ones. */
export const podman5Release: PodmanRelease = {
  major: 5,
  install: () => `mkdir -p /etc/containers/containers.conf.d
ln -sf /etc/containers/containers.conf.d '${podman5()}/etc/containers/'
ln -sf '${podman5()}/bin/podman' /usr/local/bin/podman
cat > /etc/containers/containers.conf.d/conda.conf << END
[engine]
helper_binaries_dir = ["${podman5()}/lib/podman"]
[network]
network_config_dir = "/etc/containers/networks"
END`,
};

/** Sets up Podman per docs/guides/podman.md and imports `box`. Returns the `weft engine add` output. */
export async function addPodman(lab: TestLab, node: TestNode, release = podman4Release): Promise<string> {
  await shell(lab, node, release.install());
  const changes = await node.ok("engine", "add", "podman");
  await shell(lab, node, "tar -C /var/lib/rootfs -c . | podman import --quiet - box");
  return changes;
}

/** Starts the Podman API service on a node, in place of podman.socket. */
export async function startPodmanApi(lab: TestLab, node: TestNode): Promise<void> {
  await shell(
    lab,
    node,
    `mkdir -p /run/podman; podman system service --time 0 > /run/podman.log 2>&1 &
timeout 60 sh -c 'until podman --remote images; do sleep 0.1; done' > /dev/null 2>&1`,
  );
}
