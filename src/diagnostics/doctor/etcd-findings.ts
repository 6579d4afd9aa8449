import { defineFindings, type Finding } from "../../api/index.ts";
import { etcdConflict, minorOf, type NodeHealth } from "../../cluster/index.ts";

const guide = 'see "Upgrade etcd" in docs/guides/managers.md';

const finding = defineFindings({
  "cluster-etcd/failed": (a: { node: string; message: string }) => [
    "problem",
    `on manager ${a.node}, ${a.message}`,
    "fix the reported error on that node, and weft will restart etcd automatically",
  ],
  "cluster-etcd/mixed": (a: { versions: readonly string[] }) => [
    "warning",
    `the managers run different minor versions: ${a.versions.join(", ")}`,
    `upgrade the older ones, one at a time: ${guide}`,
  ],
  "cluster-etcd/incompatible": (a: { message: string }) => [
    "problem",
    `this manager cannot start the installed etcd: ${a.message}`,
    guide,
  ],
  "cluster-etcd/restart-needed": (a: { installed: string; running: string }) => [
    "note",
    `version ${a.installed} is installed, but ${a.running} is still running`,
    "while the other managers are healthy, run `systemctl restart weft` on this node",
  ],
});

/** Checks the managers' etcd members, and whether this host's would survive a restart. */
export function etcdFindings({ members, self, installed }: NodeHealth["etcd"]): readonly Finding[] {
  const findings = members.flatMap(({ hostname, etcdFailure }) =>
    etcdFailure === undefined
      ? []
      : finding("cluster-etcd/failed", "", { node: hostname, message: etcdFailure }),
  );
  const minors = new Set(members.flatMap(({ etcdVersion }) => (etcdVersion ? minorOf(etcdVersion) : [])));
  const versions = members.map(({ hostname, etcdVersion = "unknown" }) => `${etcdVersion} on ${hostname}`);
  if (minors.size > 1) findings.push(finding("cluster-etcd/mixed", "", { versions }));
  const running = members.find(({ id }) => id === self)?.etcdVersion;
  if (installed === undefined || running === undefined || installed === running) return findings;
  const message = etcdConflict(self, installed, members);
  if (message !== undefined) return [...findings, finding("cluster-etcd/incompatible", "", { message })];
  return [...findings, finding("cluster-etcd/restart-needed", "", { installed, running })];
}
