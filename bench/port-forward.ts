import { once } from "node:events";
import type { Socket } from "node:net";
import { TestLab } from "../test/cli/lab/test-lab.ts";
import { dial, RunningWeft } from "../test/e2e/cluster/channel-steps.ts";
import { TestNode } from "../test/e2e/cluster/test-cluster.ts";
import { settled } from "../test/e2e/cluster/test-services.ts";
import type { ClusterScaleFigures } from "./cluster-scale.ts";
import { timed } from "./measure.ts";

export const portForwardPart = "port-forward";

const downloadBytes = 100_000_000;

/** Compares `weft port-forward` with a published port, from a manager to a task on a worker. */
export async function portForward(): Promise<ClusterScaleFigures> {
  const lab = new TestLab();
  try {
    await lab.ok("up");
    const [manager] = lab.nodes.map((node) => new TestNode(lab, node));
    if (manager === undefined) throw new Error("too few lab nodes");
    const script = `busybox nc -ll -p 9 -e dd if=/dev/zero bs=${downloadBytes / 100} count=100 status=none & exec busybox nc -ll -p 7 -e cat`;
    const options = "--name box --constraint node.hostname==node2 -p 7:7 -p 9:9 --rootfs /";
    await manager.ok("service", "create", ...options.split(" "), "sh", "-c", script);
    await settled(manager, "box");
    const forward = new RunningWeft(manager, "port-forward", "0:box:7", "0:box:9");
    const [echoPort, downloadPort] = await forward.ports();

    const figures = {
      "port-forward: download": await download(() => dial(manager, downloadPort)),
      "a published port: download": await download(() => dial(manager, 9, manager.ipv4)),
      "port-forward: one-byte round trip": await roundTrip(dial(manager, echoPort)),
      "a published port: one-byte round trip": await roundTrip(dial(manager, 7, manager.ipv4)),
    };
    forward.child.kill();
    return figures;
  } finally {
    await lab.remove();
  }
}

async function download(connect: () => Socket): Promise<string> {
  const fetchAll = async () => {
    const socket = connect();
    await once(socket.resume(), "end");
    if (socket.bytesRead !== downloadBytes) throw new Error(`only ${socket.bytesRead} bytes received`);
    socket.destroy();
  };
  const { medianMs } = await timed(5, fetchAll, 1);
  return `${(downloadBytes / 1000 / medianMs).toFixed(0)} MB/s`;
}

async function roundTrip(socket: Socket): Promise<string> {
  const { medianMs } = await timed(300, () => {
    socket.write("x");
    return once(socket, "data");
  });
  socket.destroy();
  return `${medianMs.toFixed(2)} ms`;
}
