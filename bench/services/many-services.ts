import { DatagramSender } from "../port-scale/datagram-cost.ts";
import { figureOf, interleave, type ServiceFigure } from "./figure.ts";
import { addMember, measured, type ServiceHost, setServices, withServiceHost } from "./service-host.ts";

/** Compares per-packet cost and sandbox creation time with one service and with 1,000 services. */
export function manyServicesFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost((many) =>
    withServiceHost(async (one) => {
      const senders = [await openSender(many, 1000), await openSender(one, 1)] as const;
      try {
        const known = await interleave(40 * rounds, senders, (sender) => sender.known());
        const first = await interleave(8 * rounds, senders, (sender) => sender.first());
        const created = await interleave(2 * rounds, [many, one], timeNewSandbox);
        return [
          figureOf("a packet of a known flow with 1,000 services, vs. 1", "µs", ...known),
          figureOf("the first packet of a flow with 1,000 services, vs. 1", "µs", ...first),
          figureOf("a new sandbox with 1,000 services, vs. 1", "ms", ...created),
        ];
      } finally {
        for (const sender of senders) sender.close();
      }
    }),
  );
}

async function openSender(host: ServiceHost, services: number): Promise<DatagramSender> {
  const [client, task] = [await addMember(host, "client"), await addMember(host, "task")];
  await setServices(host, services);
  await task.endpoint.setBackend({ service: measured.service, weight: 1 });
  return DatagramSender.open({
    host: client.netns, // NAT happens in the client namespace
    client: client.netns,
    from: client.address,
    address: measured.vip,
    server: task.netns,
    at: task.address,
    seen: client.address,
  });
}

async function timeNewSandbox(host: ServiceHost): Promise<number> {
  const start = performance.now();
  const { sandbox } = await addMember(host, "new");
  const ms = performance.now() - start;
  await sandbox.delete();
  await host.controller.idle();
  return ms;
}
