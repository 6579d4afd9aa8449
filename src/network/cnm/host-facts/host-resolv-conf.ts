import type { CnmContext } from "../context/context.ts";
import { sandboxOwner } from "../plans/owners.ts";
import type { SandboxRecord } from "../records/records.ts";

/**
 * Propagates the host's resolv.conf to every sandbox's resolv.conf and upstream DNS servers. Updates are
 * serialized, and failures are reported as events.
 */
export function applyHostResolvConf(context: CnmContext): Promise<void> {
  return context.locks.run("host resolv.conf", async () => {
    for (const { id, hostResolvConf } of withNewResolvConf(context)) {
      const update = async () => {
        const sandbox = context.tables.sandboxes.get(id);
        if (sandbox === undefined || sandbox.state === "deleting") return;
        const { removed } = await context.commit({ sandboxes: [{ ...sandbox, hostResolvConf }] }, "final");
        await removed;
      };
      await context.locks
        .run(sandboxOwner(id), update)
        .catch((error: unknown) =>
          context.events.emit({ event: "follow-failed", what: sandboxOwner(id), error }),
        );
    }
  });
}

/** Returns updated records for the sandboxes whose copy of the host's resolv.conf is stale. */
export function withNewResolvConf({ tables, facts }: CnmContext): readonly SandboxRecord[] {
  const [onHost, elsewhere] = [facts.resolvConf({ hostNetns: true }), facts.resolvConf()];
  return [...tables.sandboxes.all()].flatMap((sandbox) => {
    const hostResolvConf = sandbox.hostNetns ? onHost : elsewhere;
    return sandbox.state === "deleting" || sandbox.hostResolvConf === hostResolvConf
      ? []
      : { ...sandbox, hostResolvConf };
  });
}
