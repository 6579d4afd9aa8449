import { byName } from "../map/graph.ts";
import type { Item, Snapshot } from "../snapshot.ts";
import { Table } from "./table.tsx";
import { Verdict } from "./tables.tsx";

/** Lists the traffic to and from the `own` items, with denials first. A service's tasks count as one peer. */
export function Connections({
  snapshot,
  own,
}: {
  readonly snapshot: Snapshot;
  readonly own: readonly Item[];
}) {
  const items = new Map(snapshot.items.map((item) => [item.id, item]));
  const nameOf = (id: string, name: string) => items.get(items.get(id)?.service ?? "")?.name ?? name;
  const ids = new Set(own.map(({ id }) => id));
  const rows = snapshot.traffic
    .filter(({ from, to, attempt }) => attempt === undefined && (ids.has(from) || ids.has(to)))
    .map(({ from, to, fromName, toName, port, verdict, reason }) => {
      const peer = ids.has(from) ? `to ${nameOf(to, toName)}` : `from ${nameOf(from, fromName)}`;
      const denial = verdict === "allowed" ? "" : reason;
      return {
        key: `${Number(verdict === "allowed")} ${peer} ${port} ${denial}`,
        peer,
        port,
        verdict,
        denial,
      };
    });
  return (
    <Table
      header={["Connection", "Port", "Verdict"]}
      items={[...new Map(rows.map((row) => [row.key, row])).values()].sort((a, b) => byName(a.key, b.key))}
      cellsOf={({ peer, port, verdict, denial }) => [
        peer,
        port,
        [<Verdict key="verdict" verdict={verdict} />, <div key="denial">{denial}</div>],
      ]}
      whenEmpty=""
    />
  );
}
