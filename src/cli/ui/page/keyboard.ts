import { useLayoutEffect } from "preact/hooks";

/** Binds global keyboard shortcuts. Only Escape is active while typing in a field. */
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

/** Arrow key handler that focuses the nearest button in that direction within the current element. */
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
    // Prefer buttons in the same row or column, so that every button is reachable.
    .sort((a, b) => Number(a.aside > 5) - Number(b.aside > 5) || a.ahead + a.aside - b.ahead - b.aside);
  event.preventDefault();
  nearest?.button.focus();
}

/** Click handler that returns the focus to the map if a key press removed the focused button. */
export function keepFocus({ detail: mouseClicks }: MouseEvent): void {
  if (mouseClicks === 0) requestAnimationFrame(() => document.activeElement === document.body && focusMap());
}

/** Focuses the most recently focused card, or else the first search match. */
export function focusMap(): void {
  const card = (selector: string) => document.querySelector<HTMLElement>(`.card:not(.peer)${selector}`);
  (card('[tabindex="0"]') ?? card(""))?.focus();
}
