import { useLayoutEffect } from "preact/hooks";

/** Runs an action for each key. While the user types into a field, only Escape counts. */
export function useShortcuts(actions: Readonly<Record<string, () => void>>): void {
  useLayoutEffect(() => {
    const onKey = (event: KeyboardEvent) => {
      const action = actions[event.key];
      const isTyping = event.target instanceof Element && event.target.matches("input, select");
      if (
        action === undefined ||
        event.ctrlKey ||
        event.metaKey ||
        event.altKey ||
        (isTyping && event.key !== "Escape")
      )
        return;
      if (!isTyping) event.preventDefault();
      action();
    };
    document.addEventListener("keydown", onKey);
    return () => document.removeEventListener("keydown", onKey);
  });
}

const directions: Readonly<Record<string, readonly [x: number, y: number]>> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

/** Lets an arrow key move the focus to the nearest button in its direction, within the element that listens. */
export function focusByArrow(event: KeyboardEvent): void {
  const { target, currentTarget, key, altKey } = event;
  const direction = directions[key];
  if (direction === undefined || altKey || !(target instanceof Element && currentTarget instanceof Element))
    return;
  const [x, y] = direction;
  const from = target.getBoundingClientRect();
  const [nearest] = Array.from(currentTarget.querySelectorAll("button"), (button) => {
    const { left, top } = button.getBoundingClientRect();
    const [right, down] = [left - from.left, top - from.top];
    return { button, ahead: right * x + down * y, aside: Math.abs(right * y + down * x) };
  })
    .filter(({ ahead }) => ahead > 5)
    // A button straight ahead comes first, so that the arrows reach every button.
    .sort((a, b) => Number(a.aside > 5) - Number(b.aside > 5) || a.ahead + a.aside - b.ahead - b.aside);
  event.preventDefault();
  nearest?.button.focus();
}

/** Moves the focus to the map's card that had it last, or else to the first one that matches the search. */
export function focusMap(): void {
  const card = (selector: string) => document.querySelector<HTMLElement>(`.card:not(.peer)${selector}`);
  (card('[tabindex="0"]') ?? card(""))?.focus();
}
