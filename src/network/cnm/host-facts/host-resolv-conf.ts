import type { Id } from "../../../core/index.ts";
import { applySandbox } from "../commit/apply.ts";
import type { CnmContext } from "../context/context.ts";
import { sandboxOwner } from "../plans/owners.ts";
import type { SandboxRecord } from "../records/records.ts";

/** Stores the host's current resolv.conf in all sandbox records. Runs at startup, before planning. */
export function recordHostResolvConf(context: CnmContext): void {
  for (const { sandbox, text } of outdated(context)) {
    const { id } = sandbox;
    context.tables.sandboxes.set(withResolvConf(sandbox, text));
    context.store.transactLater((transaction) =>
      context.tables.sandboxes.change(transaction, id, (record) => withResolvConf(record, text)),
    );
  }
}

/**
 * Propagates the host's resolv.conf to every sandbox's resolv.conf and upstream DNS servers. Updates are
 * serialized, and failures are reported as events.
 */
export function applyHostResolvConf(context: CnmContext): Promise<void> {
  return context.locks.run("host resolv.conf", async () => {
    for (const { sandbox, text } of outdated(context)) {
      const { id } = sandbox;
      await context.locks
        .run(sandboxOwner(id), () => updateSandbox(context, id, text))
        .catch((error: unknown) =>
          context.events.emit({ event: "follow-failed", what: sandboxOwner(id), error }),
        );
    }
  });
}

async function updateSandbox(context: CnmContext, id: Id, text: string): Promise<void> {
  const sandbox = context.tables.sandboxes.get(id);
  if (sandbox === undefined || sandbox.state === "deleting") return;
  const current = withResolvConf(sandbox, text);
  await context.store.transact((transaction) => context.tables.sandboxes.put(transaction, current));
  context.tables.sandboxes.set(current);
  await applySandbox(context, current);
}

function withResolvConf(sandbox: SandboxRecord, hostResolvConf: string): SandboxRecord {
  return { ...sandbox, hostResolvConf };
}

/** Returns the sandboxes whose copy of the host's resolv.conf is stale, with the new contents. */
function outdated({ tables, facts }: CnmContext) {
  const [onHost, elsewhere] = [facts.resolvConf({ hostNetns: true }), facts.resolvConf()];
  return [...tables.sandboxes.all()]
    .map((sandbox) => ({ sandbox, text: sandbox.hostNetns ? onHost : elsewhere }))
    .filter(({ sandbox, text }) => sandbox.state !== "deleting" && sandbox.hostResolvConf !== text);
}
