import { useEffect, useState } from "preact/hooks";
import { matchesOf } from "../map/filter.ts";
import type { Snapshot } from "../snapshot.ts";
import { Details } from "./details.tsx";
import { focusMap, keepFocus, useShortcuts } from "./keyboard.ts";
import { NetworkMap } from "./map.tsx";
import { Overview, WithCode } from "./problems.tsx";
import { useSnapshot } from "./requests.ts";
import { initialSettings, type Settings, withUnfolded } from "./settings.ts";
import { Tables } from "./tables.tsx";
import { Toolbar } from "./toolbar.tsx";
import { TracePanel } from "./trace-panel.tsx";
import { useTracer } from "./tracer.ts";

/** Root component: toolbar, map, side panel and tables. */
export function App() {
  const snapshot = useSnapshot();
  const tracer = useTracer(snapshot);
  const [settings, setSettings] = useState(initialSettings);
  // On a laptop screen, the map needs the space.
  const [table, setTable] = useState(window.innerHeight < 800 ? undefined : "Flows");
  const change = (fields: Partial<Settings>) => setSettings((before) => ({ ...before, ...fields }));
  const matches = matchesOf(snapshot, settings);
  const selected = snapshot.items.filter(({ id }) => settings.selected.includes(id));

  const choose = (...ids: readonly string[]) => {
    const item = snapshot.items.find(({ id }) => id === ids[0]);
    if (tracer.isOpen && item !== undefined) tracer.choose(item);
    else change({ selected: ids });
  };
  const startTrace = () => {
    tracer.open(selected[0]);
    change({ selected: [] });
  };
  const toggleFold = (id: string) => change(withUnfolded(settings, id));
  useShortcuts({
    "/": () => document.getElementById("search")?.focus(),
    t: startTrace,
    Escape: () => {
      if (document.activeElement?.closest("aside")) focusMap(); // the panel is about to unmount
      if (tracer.isOpen) tracer.close();
      else change({ selected: [] });
    },
  });
  useEffect(() => {
    document.title = snapshot.host === "" ? "weft" : `weft on ${snapshot.host}`;
  }, [snapshot.host]);

  const panel = () => {
    if (tracer.isOpen) return <TracePanel tracer={tracer} />;
    if (selected.length === 0)
      return <Overview snapshot={snapshot} onChoose={choose} onRepeat={tracer.repeat} />;
    return selected.map((item) => (
      <Details
        key={item.id}
        item={item}
        snapshot={snapshot}
        unfolded={settings.unfolded}
        onChoose={choose}
        onToggleFold={toggleFold}
        onTrace={startTrace}
        onRepeat={tracer.repeat}
      />
    ));
  };
  return (
    <>
      <Toolbar
        snapshot={snapshot}
        settings={settings}
        onChange={change}
        isTracing={tracer.isOpen}
        onTrace={tracer.isOpen ? tracer.close : startTrace}
      />
      <Outage snapshot={snapshot} />
      <main class={snapshot.outage === "" ? "" : "stale"}>
        <NetworkMap
          snapshot={snapshot}
          settings={settings}
          matches={matches}
          tracer={tracer}
          isTableOpen={table !== undefined}
          onChoose={choose}
          onUnfold={toggleFold}
        />
        <aside aria-label="Details" onClickCapture={keepFocus}>
          {panel()}
        </aside>
        <Tables
          snapshot={snapshot}
          matches={matches}
          selected={selected}
          shown={table}
          onShow={setTable}
          onChoose={choose}
          onRepeat={tracer.repeat}
        />
      </main>
    </>
  );
}

function Outage({ snapshot: { outage, host } }: { readonly snapshot: Snapshot }) {
  return outage === "" ? null : (
    <p class="outage" role="alert">
      <strong>Not live:</strong> <WithCode text={outage} />. {host !== "" && "Showing the last known state."}
    </p>
  );
}
