// Helpers for driving `weft ui` in Debian's Chromium.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { type BrowserContextOptions, chromium, type Locator, type Page } from "playwright-core";
import { until } from "../../../e2e/until.ts";

/** Page object that locates UI elements by their user-visible names. */
export class MapPage {
  readonly page: Page;
  readonly panel: Locator;

  constructor(page: Page) {
    this.page = page;
    this.panel = page.getByRole("complementary");
  }

  button(name: string): Locator {
    return this.page.getByRole("button", { name, exact: true });
  }

  /** `selector` is an additional CSS selector, such as `.problem`. */
  card(name: string, selector = ""): Locator {
    return this.page.locator(`.card${selector}[data-name=${JSON.stringify(name)}]`);
  }

  line(kind: string, from: string, to: string): Locator {
    return this.page.locator(`.lines .${kind}`, { hasText: `${from} → ${to}:` });
  }

  /** Opens the named table and returns its rows. */
  async rowsOf(table: string): Promise<Locator> {
    await this.button(table).click();
    return this.page.getByRole("region", { name: table }).locator("tbody tr");
  }

  /** Returns each card's position, keyed by title. */
  positions(): Promise<Readonly<Record<string, string>>> {
    return this.page.evaluate(`Object.fromEntries([...document.querySelectorAll(".card")].map((card) =>
      [card.dataset.name, card.offsetLeft + " " + card.offsetTop]))`);
  }

  /** Waits until the map needs scrolling, or until it doesn't. */
  async untilMap(state: "fits" | "scrolls"): Promise<void> {
    const overflow = `[document.querySelector(".map > section")].some((map) =>
      map.scrollWidth > map.clientWidth || map.scrollHeight > map.clientHeight)`;
    await until(
      `the map ${state}`,
      async () => (await this.page.evaluate(overflow)) === (state === "scrolls"),
    );
  }

  /** Returns up to five layout problems: labels that overlap, are clipped or overflow horizontally. */
  layoutErrors(): Promise<readonly string[]> {
    return this.page.evaluate(`(() => {
      const all = (selector) => [...document.querySelectorAll(selector)].map((element) => [element, element.getBoundingClientRect()]);
      const overlaps = (labels) => labels.flatMap(([one, a], at) => labels.slice(0, at)
        .filter(([, b]) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom)
        .map(([other]) => one.textContent + " overlaps " + other.textContent));
      const isCut = (one) => one.scrollWidth > one.clientWidth + 1 || (one.matches(".frame button, .card strong, .card:not(:has(mark))") && one.scrollHeight > one.clientHeight + 1);
      return [
        ...[".card, .frame h2", ".frame", ".card strong, .card small, .card i, .card mark, .frame h2", "header > *"].flatMap((labels) => overlaps(all(labels))),
        ...all("html, aside, section, .card, .card strong, .card small, .dots, .frame h2, .frame button")
          .filter(([one]) => isCut(one)).map(([one]) => one.tagName + " is cut off: " + one.textContent.slice(0, 50)),
      ].slice(0, 5);
    })()`);
  }
}

/**
 * Opens the map in a new browser. Fails if the page throws, opens a dialog, violates its Content Security
 * Policy or sends a request to another server.
 */
export async function withMap(
  url: string,
  work: (map: MapPage) => Promise<void>,
  options: BrowserContextOptions = {},
): Promise<void> {
  const executablePath = execFileSync("which", ["chromium"], { encoding: "utf8" }).trim();
  // Prevent Chromium from contacting Google's servers.
  const args = [
    "--no-proxy-server",
    "--host-resolver-rules=MAP rebound.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ];
  await using browser = await chromium.launch({ executablePath, args });
  const page = await (
    await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options })
  ).newPage();
  const errors: string[] = [];
  page.setDefaultTimeout(90_000); // only reached on a real failure
  page.on("pageerror", (error) => errors.push(String(error.stack)));
  page.on("dialog", (dialog) => void dialog.dismiss().then(() => errors.push(`dialog: ${dialog.message()}`)));
  page.on(
    "console",
    (message) => /Security Policy|Trusted/.test(message.text()) && errors.push(message.text()),
  );
  page.on("request", (request) => request.url().startsWith(url) || errors.push(`request: ${request.url()}`));
  try {
    await page.goto(url);
    await page.locator(".card").first().waitFor();
    await work(new MapPage(page));
  } catch (error) {
    console.error(errors, (await page.locator("body").ariaSnapshot()).slice(0, 4000));
    throw error;
  }
  assert.deepEqual(errors, []);
}
