/** 16x16 SVG paths. Each icon has a distinct shape, so meaning never depends on color alone. */
const paths = {
  node: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h1M4.5 11.25h1",
  network: "M1.5 8h13M8 8V3M4 8v5M12 8v5",
  service: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  container: "M8 1.5l6 3v7l-6 3-6-3v-7zM2 4.5l6 3 6-3M8 7.5v7",
  external: "M8 1.5a6.5 6.5 0 1 0 .01 0zM1.5 8h13M8 1.5c-4 3-4 10 0 13c4-3 4-10 0-13",
  more: "M8 3v10M3 8h10",
  problem: "M8 1.5a6.5 6.5 0 1 0 .01 0zM5.5 5.5l5 5M10.5 5.5l-5 5",
  warning: "M8 2l6.5 12h-13zM8 6.5v3.5M8 12v.1",
  ok: "M2.5 8.5l4 4 7-9",
} as const;

/** An inline icon that inherits the text color and is labeled for screen readers. */
export function Icon({ name }: { readonly name: keyof typeof paths }) {
  return (
    <svg class={`icon ${name}`} viewBox="0 0 16 16" role="img" aria-label={name}>
      <path d={paths[name]} />
    </svg>
  );
}
