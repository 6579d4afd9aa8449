import { bindUdp, closed } from "../../test/network/ports/netns-sockets.ts";
import { namedNetns } from "../../test/support/named-netns.ts";
import { figureOf, type ServiceFigure } from "./figure.ts";
import { addMember, type Member, measured, setServices, withServiceHost } from "./service-host.ts";

/** Measures how long a backend change in a three-task service takes to reach 200 sandboxes. */
export function manyClientsFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost(async (host) => {
    const setWeight = ({ endpoint }: Member, weight: number) =>
      endpoint.setBackend({ service: measured.service, weight });
    await setServices(host, 1);
    for (const name of ["first", "second"]) await setWeight(await addMember(host, name), 1);
    const clients: Member[] = [];
    while (clients.length < 200) clients.push(await addMember(host, `client${clients.length}`));
    const [added, drained, flushed]: [number[], number[], number[]] = [[], [], []];
    for (let round = 0; round < 2 * rounds; round++) {
      const task = await addMember(host, "third");
      added.push(await msOf(() => setWeight(task, 1)));
      for (const client of clients) for (let flow = 0; flow < 3; flow++) await startFlow(client);
      drained.push(await msOf(() => setWeight(task, 0)));
      flushed.push(await msOf(() => task.sandbox.delete().then(() => host.controller.idle())));
    }
    return [
      figureOf("propagate a new task to 200 sandboxes", "ms", added),
      figureOf("propagate a task drain to 200 sandboxes", "ms", drained),
      figureOf("200 sandboxes flush their flows to a dead task", "ms", flushed),
    ];
  });
}

/** Measures the cost of draining or restoring one of 200 tasks, each of which is also a client of the VIP. */
export function backendChangeFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost(async (host) => {
    const tasks: Member[] = [];
    while (tasks.length < 200) tasks.push(await addMember(host, `task${tasks.length}`));
    for (const { endpoint } of tasks) await endpoint.setBackend({ service: measured.service, weight: 1 });
    await setServices(host, 1);
    const [elapsed, cpu]: [number[], number[]] = [[], []];
    for (const { endpoint } of tasks.slice(0, rounds))
      for (const weight of [0, 1]) {
        const before = process.cpuUsage();
        elapsed.push(await msOf(() => endpoint.setBackend({ service: measured.service, weight })));
        const { user, system } = process.cpuUsage(before);
        cpu.push((user + system) / 1000);
      }
    return [
      figureOf("one backend change, 200 sandboxes × 200 tasks", "ms", elapsed),
      figureOf("  CPU time", "ms", cpu),
    ];
  });
}

async function msOf(work: () => Promise<void>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

/** Creates a conntrack entry. weft skips the conntrack scan in a sandbox that never used the dead task. */
async function startFlow({ netns, address }: Member): Promise<void> {
  const socket = await bindUdp(namedNetns("client", netns), address);
  await new Promise((resolve) => socket.send("hello", 9, measured.vip, resolve));
  await closed(socket);
}
