import { byName } from "../map/graph.ts";
import { groupings } from "../map/groups.ts";
import type { Item, Snapshot } from "../snapshot.ts";
import { focusMap } from "./keyboard.ts";
import type { Settings } from "./settings.ts";

interface ToolbarProps {
  readonly snapshot: Snapshot;
  readonly settings: Settings;
  readonly isTracing: boolean;
  readonly onChange: (fields: Partial<Settings>) => void;
  readonly onTrace: () => void;
}

/** Search box, filter and view controls above the map. */
export function Toolbar({ snapshot, settings, isTracing, onChange, onTrace }: ToolbarProps) {
  return (
    <header>
      <h1>
        <img src="page.svg" alt="" /> weft
      </h1>
      <input
        id="search"
        type="search"
        aria-label="Search"
        placeholder="Search"
        onKeyUp={({ key }) => key === "Enter" && focusMap()}
        value={settings.search}
        onInput={({ currentTarget }) => onChange({ search: currentTarget.value })}
      />
      <ScopeMenu items={snapshot.items} scope={settings.scope} onChange={(scope) => onChange({ scope })} />
      <span class="switch">
        {groupings.map((groupBy) => (
          <button
            key={groupBy}
            type="button"
            aria-pressed={settings.groupBy === groupBy}
            onClick={() => {
              history.replaceState(null, "", `#${groupBy}`);
              onChange({ groupBy });
            }}
          >
            By {groupBy}
          </button>
        ))}
      </span>
      <button
        type="button"
        title="Collapse everything and reset the layout"
        onClick={() => onChange({ arrangement: settings.arrangement + 1, unfolded: new Set() })}
      >
        Tidy up
      </button>
      <button type="button" class="primary" aria-pressed={isTracing} onClick={onTrace}>
        Trace
      </button>
    </header>
  );
}

function ScopeMenu({
  items,
  scope,
  onChange,
}: {
  readonly items: readonly Item[];
  readonly scope: string;
  readonly onChange: (scope: string) => void;
}) {
  const scopes = new Set([
    ...items.flatMap(({ kind, id }) => (kind === "network" || kind === "node" ? id : [])),
    ...items.flatMap(({ engine }) => (engine === undefined ? [] : `engine:${engine}`)),
    ...(scope.includes(":") ? [scope] : []), // keep it even if deleted
  ]);
  return (
    <select aria-label="Filter" value={scope} onChange={({ currentTarget }) => onChange(currentTarget.value)}>
      <option value="">Everything</option>
      <option value="problems">Problems</option>
      <option value="denied">Denied flows</option>
      {[...scopes].sort(byName).map((id) => (
        <option key={id} value={id}>
          {id.replace(":", " ").replace("@", " on ")}
        </option>
      ))}
    </select>
  );
}
