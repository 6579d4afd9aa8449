// Entry point of the browser bundle.
import { render } from "preact";
import { App } from "./app.tsx";

render(<App />, document.body);
