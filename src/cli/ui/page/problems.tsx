import { failuresOf, failureText } from "../map/graph.ts";
import type { Item, Problem, Snapshot, Traffic } from "../snapshot.ts";
import { LastLogLine } from "./failure.tsx";
import { Icon } from "./icon.tsx";
import type { Choose } from "./settings.ts";
import type { Tracer } from "./tracer.ts";

interface OverviewProps {
  readonly snapshot: Snapshot;
  readonly onChoose: Choose;
  readonly onRepeat: Tracer["repeat"];
}

/** Default side panel: resource counts, problems, and notices about missing data. */
export function Overview({ snapshot, onChoose, onRepeat }: OverviewProps) {
  const { host, items, problems, gaps, outage } = snapshot;
  if (host === "") return null;
  const failures = failuresOf(snapshot, items);
  const counts = (["node", "service", "container"] as const).map((kind) => {
    const { length } = items.filter((item) => item.kind === kind);
    return `${length} ${kind}${length === 1 ? "" : "s"}`;
  });
  return (
    <section>
      <h2>View from {host}</h2>
      <p>{counts.join(", ")}</p>
      {problems.length + failures.length + gaps.length === 0 && outage === "" && (
        <p>
          <Icon name="ok" /> No problems found.
        </p>
      )}
      <ProblemList problems={problems} items={items} onChoose={onChoose} />
      <FailingConnections failures={failures} onRepeat={onRepeat} />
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
      {problems.slice(0, maxProblems).map((problem) => {
        const { Check, Level, Found, about } = problem;
        const affected = about.flatMap((id) => items.find((item) => item.id === id) ?? []);
        return (
          <article key={`${Check} ${Found}`} class={`finding ${Level}`}>
            <h3>
              <Icon name={Level === "problem" ? "problem" : "warning"} /> {Check}
            </h3>
            <p>{Found}</p>
            <NextStep problem={problem} subject={affected[0]} />
            <ItemLinks items={affected} onChoose={onChoose} />
          </article>
        );
      })}
      {problems.length > maxProblems && (
        <p>
          And {problems.length - maxProblems} more. Run <code>weft status --format json</code> to see them
          all.
        </p>
      )}
    </>
  );
}

/** Suggests a fix. If the problem is a failed task, also shows that task's last log line. */
function NextStep({
  problem: { Args, Advice },
  subject,
}: {
  readonly problem: Problem;
  readonly subject: Item | undefined;
}) {
  const failure = subject?.failure;
  return (
    <>
      {failure && String(Args.task).startsWith(`${failure.Name}.`) && (
        <LastLogLine key={failure.Id} Id={failure.Id} />
      )}
      {Advice !== "" && (
        <p>
          <strong>Next step:</strong> <WithCode text={Advice} />
        </p>
      )}
    </>
  );
}

/** Formats the parts of a message that are in backticks as code. */
export function WithCode({ text }: { readonly text: string }) {
  return text.split(/`([^`]+)`/).map((part, at) => (at % 2 === 0 ? part : <code key={at}>{part}</code>));
}

/** Lists failing connections as links that trace them. */
export function FailingConnections({
  failures,
  onRepeat,
}: Pick<OverviewProps, "onRepeat"> & { readonly failures: readonly Traffic[] }) {
  return failures.length === 0 ? null : (
    <article class="finding problem">
      <h3>
        <Icon name="problem" /> Failing connections
      </h3>
      {failures.slice(0, maxProblems).map((failure) => (
        <p key={`${failure.from} ${failure.attempt?.to} ${failureText(failure)}`}>
          <span class="links">
            <button type="button" onClick={() => onRepeat(failure)}>
              {failureText(failure)}
            </button>
          </span>
        </p>
      ))}
      <p class="quiet">Select one to trace it.</p>
    </article>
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
