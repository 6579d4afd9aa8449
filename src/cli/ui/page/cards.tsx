import type { Trace } from "../../../api/index.ts";
import { type Card, failureText, type Graph, isFailing, isToLocalhost, itemsOn } from "../map/graph.ts";
import type { Box, Grid } from "../map/grid.ts";
import type { Layout } from "../map/layout.ts";
import type { TracePath } from "../map/trace-path.ts";
import type { Item } from "../snapshot.ts";
import { Icon } from "./icon.tsx";
import { abbreviated } from "./lines.tsx";
import type { Choose } from "./settings.ts";

/** The badge shown on a card that is on a traced path. */
interface TraceMark {
  readonly text: string;
  readonly look: "passed" | "last" | "last failed";
}

/** Returns a card's badge: its position on the traced path, plus the outcome if it is the last card. */
export function traceMarkOf({ id }: Card, path: TracePath, result: Trace | undefined): TraceMark | undefined {
  const number = path.cards.indexOf(id) + 1;
  if (number === 0) return undefined;
  if (id !== path.last) return { text: `${number}`, look: "passed" };
  if (result === undefined) return { text: `${number}`, look: "last" };
  return result.Reachable
    ? { text: `${number} · reachable`, look: "last" }
    : { text: `${number} · ends here`, look: "last failed" };
}

interface CardProps {
  readonly card: Card;
  readonly groupTitle: string | undefined;
  readonly box: Box;
  readonly isSelected: boolean;
  /** True if the card is shown for context and doesn't match the filter itself. */
  readonly isPeer: boolean;
  readonly isTabStop: boolean;
  readonly traceMark: TraceMark | undefined;
  readonly onFocus: () => void;
  readonly onClick: () => void;
}

export function CardButton({
  card,
  groupTitle = "",
  box,
  isSelected,
  isPeer,
  isTabStop,
  traceMark,
  onFocus,
  onClick,
}: CardProps) {
  const {
    item,
    title,
    subtitle,
    members,
    failures,
    problems: [worst],
  } = card;
  const hasWarning = worst !== undefined || item?.isUnreachable === true;
  const level = isFailing(card) ? "problem" : hasWarning ? "warning" : undefined;
  const note = noteOf(card);
  // The stack's name is the least telling part of a service's, and the frame may already show it.
  const stack = title.startsWith(`${item?.stack}_`) ? (item?.stack ?? "") : "";
  const name = stack === "" ? title : title.slice(stack.length + 1);
  const showsStack = stack !== "" && groupTitle !== stack && !groupTitle.startsWith(`${stack}_`);
  return (
    <button
      type="button"
      class={["card", level, isPeer && "peer", traceMark?.look].filter(Boolean).join(" ")}
      style={styleOf(box)}
      title={[title, subtitle, worst?.Found, ...failures.map(failureText)].filter(Boolean).join("\n")}
      data-name={title}
      aria-pressed={isSelected}
      tabIndex={isTabStop ? 0 : -1}
      onFocus={onFocus}
      onClick={onClick}
    >
      {showsStack && <small class="stack">{shortened(stack, limits.stack)}</small>}
      <span class="row">
        <Icon name={item?.kind ?? "more"} />
        <strong class={name.length > limits.largeName ? "long" : ""}>
          {breakable(shortened(name, limits.name))}
        </strong>
        {level !== undefined && <Icon name={level} />}
      </span>
      <span class="row">
        <small>{subtitle}</small>
        {item?.kind === "service" && <TaskDots tasks={members} />}
      </span>
      {note !== "" && <small class={failures.length > 0 ? "failure" : ""}>{note}</small>}
      {traceMark !== undefined && <mark>{traceMark.text}</mark>}
    </button>
  );
}

/** Returns a card's last line: its failing connections, its published ports, or an engine other than weft. */
function noteOf(card: Card): string {
  const { item, failures, engines } = card;
  const [failure] = failures;
  if (failures.length > 1) return `${failures.length} failing connections`;
  if (failure?.verdict === "unresolved") return "DNS lookup fails";
  if (failure)
    return `${isToLocalhost(failure) ? "localhost:" : "port "}${failure.attempt?.port} ${failure.verdict}`;
  const ports = [...new Set(itemsOn(card).flatMap(({ ports = [] }) => ports))];
  if (item !== undefined && ports.length > 0) return `published ${abbreviated(ports, limits.ports)}`;
  return engines === "" || engines === "weft" ? "" : `run by ${engines}`;
}

/** Limits on label length and task dots. Long labels switch to a smaller font before being truncated. */
const limits = { largeName: 40, name: 58, stack: 26, largeTitle: 34, title: 54, dots: 5, ports: 16 } as const;

/** Truncates in the middle, since long names often differ only in their suffix. */
function shortened(name: string, length: number): string {
  return name.length <= length ? name : `${name.slice(0, length / 2)}…${name.slice(2 - length / 2)}`;
}

/** Lets a name wrap after an underscore or a dot, as it does after a hyphen. */
function breakable(name: string) {
  return name.split(/(?<=[_.])/).flatMap((word) => [word, <wbr key={word} />]);
}

/** Draws one dot per task. Tasks that aren't running are hollow and listed first. */
function TaskDots({ tasks }: { readonly tasks: readonly Item[] }) {
  const shown = tasks.toSorted((a, b) => Number(b.isWaiting) - Number(a.isWaiting)).slice(0, limits.dots);
  return (
    <span class="dots" aria-hidden="true">
      {shown.map(({ id, isWaiting }) => (
        <i key={id} class={isWaiting ? "waiting" : ""} />
      ))}
      {tasks.length > shown.length && "+"}
    </span>
  );
}

/** Draws the group frames. Clicking a frame's title selects its networks. */
export function Frames({
  graph,
  layout,
  grid,
  onChoose,
}: {
  readonly graph: Graph;
  readonly layout: Layout;
  readonly grid: Grid;
  readonly onChoose: Choose;
}) {
  return graph.groups.flatMap(({ id, kind, title, items }) =>
    layout.frames
      .filter(({ group }) => group === id)
      .map((frame) => (
        <div
          key={`${id} ${frame.column} ${frame.row}`}
          class={`frame of-${kind}`}
          style={styleOf(grid.frame(frame))}
        >
          <h2 title={title} class={title.length > limits.largeTitle * frame.columns ? "long" : ""}>
            {kind === "network" && items.length > 0 ? (
              <button type="button" tabIndex={-1} onClick={() => onChoose(...items)}>
                {shortened(title, limits.title)}
              </button>
            ) : (
              <span>{shortened(title, limits.title)}</span>
            )}
          </h2>
          {!graph.cards.some(({ group }) => group === id) && <small>no containers</small>}
        </div>
      )),
  );
}

function styleOf({ left, top, width, height }: Box) {
  return { left: `${left}px`, top: `${top}px`, width: `${width}px`, height: `${height}px` };
}
