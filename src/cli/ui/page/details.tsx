import { Fragment } from "preact";
import { membersOf } from "../map/filter.ts";
import { byName, failuresOf, problemsAbout } from "../map/graph.ts";
import { type Item, itemId, type Snapshot } from "../snapshot.ts";
import { Connections } from "./connections.tsx";
import { Failure } from "./failure.tsx";
import { Icon } from "./icon.tsx";
import { FailingConnections, ItemLinks, ProblemList } from "./problems.tsx";
import type { Choose } from "./settings.ts";
import { Table } from "./table.tsx";
import type { Tracer } from "./tracer.ts";

interface DetailsProps {
  readonly item: Item;
  readonly snapshot: Snapshot;
  readonly unfolded: ReadonlySet<string>;
  readonly onChoose: Choose;
  readonly onToggleFold: (service: string) => void;
  readonly onTrace: () => void;
  readonly onRepeat: Tracer["repeat"];
}

/** Side panel with the details of a selected item. */
export function Details({
  item,
  snapshot,
  unfolded,
  onChoose,
  onToggleFold,
  onTrace,
  onRepeat,
}: DetailsProps) {
  const service = item.kind === "service" ? item.id : item.service;
  const { failure } = (item.isWaiting && snapshot.items.find(({ id }) => id === service)) || item;
  const members = membersOf(snapshot, item).toSorted((a, b) => byName(a.name, b.name));
  return (
    <section>
      <div class="title">
        <h2>
          <Icon name={item.kind} /> {item.name}
        </h2>
        <button type="button" onClick={() => onChoose()}>
          Close
        </button>
      </div>
      <ProblemList
        problems={problemsAbout(snapshot, item.kind === "service" ? [item, ...members] : [item])}
        items={[]}
        onChoose={onChoose}
      />
      {failure && <Failure key={failure.Id} {...failure} />}
      <FailingConnections failures={failuresOf(snapshot, [item, ...members])} onRepeat={onRepeat} />
      <p class="actions">
        {item.traceFrom !== undefined && (
          <button type="button" onClick={onTrace}>
            Trace from here
          </button>
        )}
        {service !== undefined && (
          <button type="button" onClick={() => onToggleFold(service)}>
            {unfolded.has(service) ? "Collapse tasks" : "Expand tasks"}
          </button>
        )}
      </p>
      <Connections snapshot={snapshot} own={item.kind === "service" ? [item, ...members] : [item]} />
      <Properties item={item} snapshot={snapshot} onChoose={onChoose} />
      <Table
        header={["Container", "Node", "Engine", "State"]}
        items={members}
        keyOf={({ id }) => id}
        cellsOf={(member) => [
          <ItemLinks key="name" items={[member]} onChoose={onChoose} />,
          member.node,
          member.engine,
          member.state,
        ]}
        whenEmpty=""
      />
      {item.labels && (
        <details>
          <summary>Labels</summary>
          <pre>{item.labels}</pre>
        </details>
      )}
    </section>
  );
}

function Properties({ item, snapshot, onChoose }: Pick<DetailsProps, "item" | "snapshot" | "onChoose">) {
  const linksTo = (...ids: readonly (string | undefined)[]) => {
    const items = snapshot.items.filter(({ id }) => id !== item.id && ids.includes(id));
    return items.length === 0 ? "" : <ItemLinks items={items} onChoose={onChoose} />;
  };
  const peers = snapshot.pings
    .filter(({ From }) => itemId("node", From) === item.id)
    .map(({ To, RoundTripMs, LossPercent }) =>
      RoundTripMs === undefined
        ? `${To}: no reply`
        : `${To}: ${RoundTripMs.toFixed(1)} ms, ${LossPercent ?? "?"}% loss`,
    );
  const properties = [
    [item.kind === "network" ? "Driver" : "State", item.state],
    ["Engine", item.engine ?? ""],
    ["Node", linksTo(itemId("node", item.node ?? ""))],
    ["Stack", item.stack ?? ""],
    ["Service", linksTo(item.service)],
    ["Networks", linksTo(...item.networks)],
    [item.kind === "service" ? "Virtual IPs" : "Addresses", item.addresses.join("\n")],
    ...item.details,
    ["Peers", peers.join("\n")],
  ] as const;
  return (
    <dl>
      {properties
        .filter(([, value]) => value !== "")
        .map(([title, value]) => (
          <Fragment key={title}>
            <dt>{title}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}
