import assert from "node:assert/strict";
import path from "node:path";
import { repositoryFolder } from "../fixture-file.ts";
import type { TestLab } from "../lab/test-lab.ts";
import { findProgram } from "../peers/programs.ts";
import type { TestNode } from "./test-cluster.ts";

/** Starts a Docker Engine on a node, or starts it again, and waits until it answers. */
export const startDocker = `dockerd --data-root /var/lib/docker-test --exec-root /run/docker-test --storage-driver vfs \\
  > /run/dockerd.log 2>&1 &
timeout 180 sh -c 'until docker version; do sleep 0.1; done' > /dev/null 2>&1 || { tail /run/dockerd.log >&2; false; }`;
/** Kills a node's Docker Engine, and waits for its end: another one refuses to start before. */
export const killDocker = `pid=$(cat /run/docker.pid); kill -9 $pid
timeout 60 sh -c "while [ -e /proc/$pid ]; do sleep 0.1; done"`;
/** Makes an image `box` with busybox. */
const importImage = "tar -C /var/lib/rootfs -c . | docker import - box";

/** Runs a line of shell on a node. */
export const shell = (lab: TestLab, { name }: TestNode, line: string) =>
  lab.ok("exec", name, "sh", "-c", line);

/** Sets a node up as docs/docker.md says. */
export async function addDocker(lab: TestLab, node: TestNode): Promise<void> {
  for (const program of ["docker", "dockerd"]) findProgram(program);
  await shell(lab, node, startDocker);
  await shell(lab, node, importImage);
  await node.ok("engine", "add", "docker");
}

/** Removes Docker's part from a node, and its daemon. */
export async function removeDocker(lab: TestLab, node: TestNode): Promise<void> {
  await shell(lab, node, "docker ps -aq | xargs -r docker rm --force");
  await node.ok("engine", "rm", "docker");
  assert.equal(await shell(lab, node, "docker network ls --quiet --filter driver=weft"), "");
  await shell(lab, node, "kill $(pidof dockerd); while pidof dockerd containerd; do sleep 0.1; done");
}

const plugins = path.join(repositoryFolder(), "scripts/package");

/** Sets Podman 4 up as docs/podman.md says. */
const setUpPodman4 = `
mkdir -p /usr/lib/cni /etc/weft /etc/containers/containers.conf.d
cp '${plugins}/weft-cni' /usr/lib/cni/
echo '{ "weft-cni-dir": "/etc/cni/net.d" }' > /etc/weft/weft.json
printf '[network]\\nnetwork_backend = "cni"\\n[engine]\\nenable_port_reservation = false\\n' \\
  > /etc/containers/containers.conf.d/weft.conf`;

/** Replaces Debian's Podman by Podman 5 in `folder`, and sets it up as docs/podman.md says. */
export const setUpPodman5 = (folder: string) => `
mkdir -p /usr/lib/netavark /etc/weft
cp '${plugins}/weft-netavark' /usr/lib/netavark/weft
echo '{ "weft-netavark-dir": "/etc/containers/networks" }' > /etc/weft/weft.json
cat > /etc/podman5.conf << END
[engine]
enable_port_reservation = false
helper_binaries_dir = ["${folder}/lib/podman"]
END
printf '#!/bin/sh\\nCONTAINERS_CONF=/etc/podman5.conf exec %s "$@"\\n' '${folder}/bin/podman' > /usr/local/bin/podman
chmod +x /usr/local/bin/podman`;

/** Restarts weft with the configuration, and makes an image `box` with busybox. */
const startPodman = `
weft down
weft up --config /etc/weft/weft.json
tar -C /var/lib/rootfs -c . | podman import --quiet - box`;

/** Sets Podman up on a node, with the image `box`. `setUp` is for Podman 4 or 5. */
export async function addPodman(lab: TestLab, node: TestNode, setUp = setUpPodman4): Promise<void> {
  findProgram("podman");
  await lab.ok("exec", node.name, "sh", "-ec", `${setUp}${startPodman}`);
}
