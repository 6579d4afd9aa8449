import type { Item, Problem, Snapshot } from "../snapshot.ts";
import { Icon } from "./icon.tsx";
import type { Choose } from "./settings.ts";

/** Default side panel: resource counts, problems, and notices about missing data. */
export function Overview({ snapshot, onChoose }: { readonly snapshot: Snapshot; readonly onChoose: Choose }) {
  const { host, items, problems, gaps, outage } = snapshot;
  if (host === "") return null;
  const counts = (["node", "service", "container"] as const).map((kind) => {
    const { length } = items.filter((item) => item.kind === kind);
    return `${length} ${kind}${length === 1 ? "" : "s"}`;
  });
  return (
    <section>
      <h2>View from {host}</h2>
      <p>{counts.join(", ")}</p>
      {problems.length + gaps.length === 0 && outage === "" && (
        <p>
          <Icon name="ok" /> No problems found.
        </p>
      )}
      <ProblemList problems={problems} items={items} onChoose={onChoose} />
      {gaps.length > 0 && <h3>Missing data</h3>}
      <ul class="quiet">
        {gaps.map((gap) => (
          <li key={gap}>{gap}</li>
        ))}
      </ul>
      <p class="quiet">
        Select a card to see its details. Use the arrow keys to navigate, <kbd>Enter</kbd> to select,{" "}
        <kbd>/</kbd> to search, <kbd>t</kbd> to trace, and <kbd>Esc</kbd> to go back.
      </p>
    </section>
  );
}

const maxProblems = 50;

/** Lists problems with their cause, suggested fix, and links to the affected `items`. */
export function ProblemList({
  problems,
  items,
  onChoose,
}: {
  readonly problems: readonly Problem[];
  readonly items: readonly Item[];
  readonly onChoose: Choose;
}) {
  return (
    <>
      {problems.slice(0, maxProblems).map(({ Check, Level, Found, Advice, about }) => (
        <article key={`${Check} ${Found}`} class={`finding ${Level}`}>
          <h3>
            <Icon name={Level === "problem" ? "problem" : "warning"} /> {Check}
          </h3>
          <p>{Found}</p>
          {Advice !== "" && (
            <p>
              <strong>Suggested fix:</strong> {Advice}
            </p>
          )}
          <ItemLinks
            items={about.flatMap((id) => items.find((item) => item.id === id) ?? [])}
            onChoose={onChoose}
          />
        </article>
      ))}
      {problems.length > maxProblems && (
        <p>And {problems.length - maxProblems} more. Run weft doctor --all-nodes to see them all.</p>
      )}
    </>
  );
}

/** Renders item names as links that select the item. */
export function ItemLinks({
  items,
  onChoose,
}: {
  readonly items: readonly Pick<Item, "id" | "name">[];
  readonly onChoose: Choose;
}) {
  return items.length === 0 ? null : (
    <span class="links">
      {items.map(({ id, name }) => (
        <button key={id} type="button" onClick={() => onChoose(id)}>
          {name}
        </button>
      ))}
    </span>
  );
}
