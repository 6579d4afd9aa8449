import { useEffect, useState } from "preact/hooks";
import type { Fabric } from "../fabric.ts";
import { matchesOf } from "../map/filter.ts";
import { Details } from "./details.tsx";
import { focusMap, useShortcuts } from "./keyboard.ts";
import { FabricMap } from "./map.tsx";
import { Overview } from "./problems.tsx";
import { useFabric } from "./requests.ts";
import { defaultSettings, type Settings, withUnfolded } from "./settings.ts";
import { Tables } from "./tables.tsx";
import { Toolbar } from "./toolbar.tsx";
import { TracePanel } from "./trace-panel.tsx";
import { useTracer } from "./tracer.ts";

/** Root component: toolbar, map, side panel and tables. */
export function App() {
  const fabric = useFabric();
  const tracer = useTracer(fabric);
  const [settings, setSettings] = useState(defaultSettings);
  const change = (fields: Partial<Settings>) => setSettings((before) => ({ ...before, ...fields }));
  const matches = matchesOf(fabric, settings);
  const selected = fabric.items.filter(({ id }) => settings.selected.includes(id));

  const choose = (...ids: readonly string[]) => {
    const item = fabric.items.find(({ id }) => id === ids[0]);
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
    document.title = fabric.host === "" ? "weft" : `weft on ${fabric.host}`;
  }, [fabric.host]);

  const panel = () => {
    if (tracer.isOpen) return <TracePanel tracer={tracer} />;
    if (selected.length === 0) return <Overview fabric={fabric} onChoose={choose} />;
    return selected.map((item) => (
      <Details
        key={item.id}
        item={item}
        fabric={fabric}
        unfolded={settings.unfolded}
        onChoose={choose}
        onToggleFold={toggleFold}
        onTrace={startTrace}
      />
    ));
  };
  return (
    <>
      <Toolbar
        fabric={fabric}
        settings={settings}
        onChange={change}
        isTracing={tracer.isOpen}
        onTrace={tracer.isOpen ? tracer.close : startTrace}
      />
      <Outage fabric={fabric} />
      <main class={fabric.outage === "" ? "" : "stale"}>
        <FabricMap
          fabric={fabric}
          settings={settings}
          matches={matches}
          tracer={tracer}
          onChoose={choose}
          onUnfold={toggleFold}
        />
        <aside aria-label="Details">{panel()}</aside>
        <Tables fabric={fabric} matches={matches} selected={selected} onChoose={choose} />
      </main>
    </>
  );
}

function Outage({ fabric: { outage, host } }: { readonly fabric: Fabric }) {
  return outage === "" ? null : (
    <p class="outage" role="alert">
      <strong>Not live:</strong> {outage}. {host !== "" && "Showing the last known state."}
    </p>
  );
}
