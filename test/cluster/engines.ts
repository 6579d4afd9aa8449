import assert from "node:assert/strict";
import path from "node:path";
import type { TestLab } from "../lab/test-lab.ts";
import { podman5 } from "../peers/conda.ts";
import { type DockerRelease, newestDocker } from "../peers/docker-releases.ts";
import { findProgram } from "../peers/programs.ts";
import type { TestNode } from "./test-cluster.ts";

/** A file with the folders of the Docker that a node has. It outlasts a reboot. */
const dockerPath = "/var/lib/docker-path";

/** Returns the lines that start a Docker Engine on a node, or start it again, and wait until it answers. */
export const startDocker = (
  options = "",
) => `dockerd --data-root /var/lib/docker-test --exec-root /run/docker-test ${options} \\
  > /run/dockerd.log 2>&1 &
timeout 180 sh -c 'until docker version; do sleep 0.1; done' > /dev/null 2>&1 || { tail /run/dockerd.log >&2; false; }`;
/** Returns the lines that end a node's Docker Engine by a signal, and wait for its end: another one refuses to start before. */
export const endDocker = (signal: "KILL" | "TERM") => `pid=$(cat /run/docker.pid); kill -s ${signal} $pid
timeout 60 sh -c "while [ -e /proc/$pid ]; do sleep 0.1; done"`;

/** Runs a line of shell on a node. */
export const shell = (lab: TestLab, { name }: TestNode, line: string) =>
  lab.ok("exec", name, "sh", "-c", `[ ! -e ${dockerPath} ] || PATH=$(cat ${dockerPath}):$PATH\n${line}`);

/** Sets a node up as docs/guides/docker.md says, with the image `box`. */
export async function addDocker(
  lab: TestLab,
  node: TestNode,
  release: DockerRelease = newestDocker,
): Promise<void> {
  await shell(lab, node, `echo '${release.folders().join(path.delimiter)}' > ${dockerPath}`);
  await shell(lab, node, `${startDocker()}\ntar -C /var/lib/rootfs -c . | docker import - box`);
  await node.ok("engine", "add", "docker");
}

/** Removes Docker's part from a node, and its daemon. */
export async function removeDocker(lab: TestLab, node: TestNode): Promise<void> {
  // One by one, because Docker 20.10 miscounts a network's endpoints when many go at once.
  await shell(lab, node, "docker ps -aq | xargs -r -n 1 docker rm --force");
  await node.ok("engine", "rm", "docker");
  assert.equal(await shell(lab, node, "docker network ls --quiet --filter driver=weft"), "");
  await shell(
    lab,
    node,
    "docker network prune --force; kill $(pidof dockerd containerd); while pidof dockerd containerd; do sleep 0.1; done",
  );
}

/** A Podman for a node. */
export interface PodmanRelease {
  readonly major: number;
  /** Returns the lines of shell that make it the node's `podman`. */
  install(): string;
}

/** Debian 12's Podman. */
export const podman4Release: PodmanRelease = { major: 4, install: () => `test -x ${findProgram("podman")}` };

/** conda-forge's Podman. It has its folders below its own prefix, so it is led to those that a distribution's Podman has. */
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

/** Sets Podman up on a node as docs/guides/podman.md says, with the image `box`. Returns what `weft engine add` has printed. */
export async function addPodman(lab: TestLab, node: TestNode, release = podman4Release): Promise<string> {
  await shell(lab, node, release.install());
  const changes = await node.ok("engine", "add", "podman");
  await shell(lab, node, "tar -C /var/lib/rootfs -c . | podman import --quiet - box");
  return changes;
}

/** Starts Podman's API on a node, as podman.socket does. */
export async function startPodmanApi(lab: TestLab, node: TestNode): Promise<void> {
  await shell(
    lab,
    node,
    `mkdir -p /run/podman; podman system service --time 0 > /run/podman.log 2>&1 &
timeout 60 sh -c 'until podman --remote images; do sleep 0.1; done' > /dev/null 2>&1`,
  );
}
