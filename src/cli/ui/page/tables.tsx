import { membersOf } from "../map/filter.ts";
import { byName, isToLocalhost } from "../map/graph.ts";
import type { Item, Snapshot, Traffic } from "../snapshot.ts";
import { Icon } from "./icon.tsx";
import { rateText } from "./lines.tsx";
import { Policies } from "./policies.tsx";
import { ItemLinks } from "./problems.tsx";
import type { Choose } from "./settings.ts";
import { Table } from "./table.tsx";
import type { Tracer } from "./tracer.ts";

interface TablesProps {
  readonly snapshot: Snapshot;
  /** Flows are limited to the selected items or, with no selection, to the filter matches. */
  readonly selected: readonly Item[];
  readonly matches: ReadonlySet<string> | undefined;
  /** The name of the open table. */
  readonly shown: string | undefined;
  readonly onShow: (table: string | undefined) => void;
  readonly onChoose: Choose;
  readonly onRepeat: Tracer["repeat"];
}

const tables = [
  ["Flows", Flows],
  ["Policies", Policies],
  ["Node pairs", NodePairs],
  ["Events", Events],
] as const;

/** The tabbed tables next to the map. */
export function Tables(props: TablesProps) {
  const { shown, onShow } = props;
  const [, Shown] = tables.find(([name]) => name === shown) ?? [];
  return (
    <div class="tables">
      <nav aria-label="Tables">
        {tables.map(([name]) => (
          <button key={name} type="button" aria-pressed={name === shown} onClick={() => onShow(name)}>
            {name}
          </button>
        ))}
        <button type="button" onClick={() => onShow(Shown ? undefined : "Flows")}>
          {Shown ? "Hide" : "Show"}
        </button>
      </nav>
      {Shown && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: a keyboard has to scroll it
        <section key={shown} aria-label={shown} tabIndex={0}>
          <Shown {...props} />
        </section>
      )}
    </div>
  );
}

/** A flow's verdict, with the icon and color of its severity. */
export function Verdict({ verdict }: Pick<Traffic, "verdict">) {
  const level = verdict === "allowed" ? "ok" : verdict === "audited" ? "warning" : "problem";
  return (
    <span class={`verdict ${level}`}>
      <Icon name={level} /> {verdict}
    </span>
  );
}

function Flows({ snapshot, selected, matches, onChoose, onRepeat }: TablesProps) {
  const wanted =
    selected.length === 0
      ? matches
      : new Set(selected.flatMap((item) => [item, ...membersOf(snapshot, item)]).map(({ id }) => id));
  const existing = new Set(snapshot.items.map(({ id }) => id));
  const end = (id: string, name: string) =>
    existing.has(id) ? <ItemLinks items={[{ id, name }]} onChoose={onChoose} /> : name;
  // Sort by name instead of rate, so that rows don't jump around.
  const keyOf = ({ verdict, from, to, fromName, toName, port }: Traffic) =>
    `${Number(verdict === "allowed")} ${fromName} ${toName} ${port} ${verdict} ${from} ${to}`;
  return (
    <Table
      header={["From", "To", "Port", "Verdict", "Count", "Traffic", "Reason"]}
      items={snapshot.traffic
        .filter(({ from, to }) => wanted === undefined || wanted.has(from) || wanted.has(to))
        .sort((a, b) => byName(keyOf(a), keyOf(b)))}
      keyOf={keyOf}
      cellsOf={(row) => [
        end(row.from, row.fromName),
        isToLocalhost(row) ? "localhost" : end(row.to, row.toName),
        row.port,
        <Verdict key="verdict" {...row} />,
        row.count,
        row.attempt === undefined ? (
          rateText(row.bytesPerSecond)
        ) : (
          <span key="trace" class="links">
            <button type="button" onClick={() => onRepeat(row)}>
              Trace it
            </button>
          </span>
        ),
        row.reason,
      ]}
      whenEmpty={
        wanted === undefined
          ? "No flows yet. They appear when containers open connections."
          : "No flows match the current selection."
      }
    />
  );
}

function NodePairs({ snapshot }: TablesProps) {
  return (
    <Table
      header={["From", "To", "Round\u00a0trip", "Loss", "MTU", "Path", "Problems"]}
      items={snapshot.pings.toSorted((a, b) => Math.sign(b.Problems.length) - Math.sign(a.Problems.length))}
      cellsOf={({ From, To, RoundTripMs, LossPercent, MTU, Path = "direct", Problems }) => [
        From,
        To,
        RoundTripMs === undefined ? "unknown" : `${RoundTripMs.toFixed(1)} ms`,
        LossPercent === undefined ? "unknown" : `${LossPercent}%`,
        MTU ?? "unknown",
        Path,
        Problems.length > 0 && (
          <span key="problems">
            <Icon name="problem" /> {Problems.map(({ Message }) => Message).join("; ")}
          </span>
        ),
      ]}
      whenEmpty="No probe results. They appear when a cluster has two or more nodes."
    />
  );
}

function Events({ snapshot }: TablesProps) {
  return (
    <Table
      header={["Time", "Type", "Action", "Name", "Attributes"]}
      items={snapshot.events}
      cellsOf={({ Time, Type, Action, Actor }) => [
        new Date(Time).toTimeString().slice(0, 8),
        Type,
        Action,
        Actor.Name,
        Object.entries(Actor.Attributes)
          .map(([key, value]) => `${key}=${value}`)
          .join(", "),
      ]}
      whenEmpty="No events in the last 10 minutes."
    />
  );
}
