// The entrance of the browser's bundle.
import { render } from "preact";
import { App } from "./app.tsx";

render(<App />, document.body);
