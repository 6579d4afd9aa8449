import { directPath } from "../packet-path/site.ts";
import { compileTimer, timePaths } from "../packet-path/timer.ts";
import { figureOf, interleave, type ServiceFigure } from "./figure.ts";
import { addMember, measured, type ServiceHost, setServices, withServiceHost } from "./service-host.ts";

/** Compares per-packet cost and sandbox creation time with one service and with 1,000 services. */
export function manyServicesFigures(rounds: number): Promise<readonly ServiceFigure[]> {
  return withServiceHost((many) =>
    withServiceHost(async (one) => {
      await compileTimer();
      const paths = [await vipPath(many, 1000), await vipPath(one, 1)];
      const [roundTrips = [], baseRoundTrips] = await timePaths(paths, "tcp", rounds);
      const [connections = [], baseConnections] = await timePaths(paths, "connect", rounds);
      const created = await interleave(2 * rounds, [many, one], timeNewSandbox);
      return [
        figureOf("a TCP round trip with 1,000 services, vs. 1", "µs", roundTrips, baseRoundTrips),
        figureOf("a new connection with 1,000 services, vs. 1", "µs", connections, baseConnections),
        figureOf("a new sandbox with 1,000 services, vs. 1", "ms", ...created),
      ];
    }),
  );
}

async function vipPath(host: ServiceHost, services: number) {
  const [client, task] = [await addMember(host, "client"), await addMember(host, "task")];
  await setServices(host, services);
  await task.endpoint.setBackend({ service: measured.service, weight: 1 });
  return {
    name: `${services} services`,
    ...directPath(client, { netns: task.netns, address: measured.vip }),
  };
}

async function timeNewSandbox(host: ServiceHost): Promise<number> {
  const start = performance.now();
  const { sandbox } = await addMember(host, "new");
  const ms = performance.now() - start;
  await sandbox.delete();
  await host.controller.idle();
  return ms;
}
