import { formatHostPort, type TakenPort } from "../../ports/index.ts";
import { reclaimMeshPorts } from "../balancing/set-services.ts";
import type { CnmContext } from "../context/context.ts";
import { sandboxOwner, serviceOwner } from "../plans/owners.ts";
import type { SandboxRecord } from "../records/records.ts";

interface UnavailablePort {
  readonly what: string;
  readonly error: unknown;
}

/**
 * Reserves all recorded host ports. Runs at startup, before planning. Ports taken by other processes are
 * reported as events.
 */
export function reservePorts(context: CnmContext): void {
  const sandboxes = [...context.tables.sandboxes.all()].filter(
    ({ state, bindings }) => state !== "deleting" && bindings.length > 0,
  );
  const lost: UnavailablePort[] = [];
  const count = sandboxes.reduce((sum, { bindings }) => sum + bindings.length, 0);
  try {
    if (count > 0)
      context.hostPorts.batch(count, () => {
        for (const sandbox of sandboxes) lost.push(...reservePortsOf(context, sandbox));
      });
  } catch (error) {
    lost.push(...sandboxes.map(({ id }) => ({ what: sandboxOwner(id), error })));
  }
  for (const one of lost) context.events.emit({ event: "port-lost", ...one });
}

function reservePortsOf(context: CnmContext, sandbox: SandboxRecord): readonly UnavailablePort[] {
  const what = sandboxOwner(sandbox.id);
  try {
    return reserveRecordedPorts(context, sandbox).map(({ reason }) => ({ what, error: reason }));
  } catch (error) {
    return [{ what, error }]; // only this sandbox's plan fails
  }
}

/** Tries to rebind published ports that other processes took. Returns those still unavailable. */
export async function reclaimLostPorts(context: CnmContext): Promise<readonly UnavailablePort[]> {
  const unavailable: UnavailablePort[] = (await reclaimMeshPorts(context)).map(({ service, error }) => ({
    what: serviceOwner(service.id),
    error,
  }));
  for (const id of [...context.lostPorts.keys()]) {
    if (context.tables.services.get(id) !== undefined) continue;
    await context.locks.run(sandboxOwner(id), async () => {
      const before = context.lostPorts.get(id);
      const sandbox = context.tables.sandboxes.get(id);
      if (before === undefined || sandbox === undefined || sandbox.state === "deleting") {
        context.lostPorts.delete(id);
        return;
      }
      try {
        const lost = reserveRecordedPorts(context, sandbox);
        unavailable.push(...lost.map(({ reason }) => ({ what: sandboxOwner(id), error: reason })));
        if (lost.length < before.size) await context.replan({ local: [{ plan: "sandbox", id }] });
      } catch (error) {
        unavailable.push({ what: sandboxOwner(id), error });
        context.hostPorts.release(
          id,
          [...before.values()].map(({ binding }) => binding),
        );
        context.lostPorts.set(id, before);
      }
    });
  }
  return unavailable;
}

/** Reserves a sandbox's recorded host ports. Returns the unavailable ones and marks them as lost. */
function reserveRecordedPorts(context: CnmContext, { id, bindings }: SandboxRecord): readonly TakenPort[] {
  const lost = bindings.length === 0 ? [] : context.hostPorts.reserve(id, bindings);
  if (lost.length === 0) context.lostPorts.delete(id);
  else context.lostPorts.set(id, new Map(lost.map((one) => [formatHostPort(one.binding), one])));
  return lost;
}
