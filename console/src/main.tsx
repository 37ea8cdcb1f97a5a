import "./styles/index.css";

import { restoreSession } from "./auth/restore.ts";
import { App } from "./shell/app.tsx";
import { render } from "./shell/render.tsx";

void restoreSession().then(() => render(<App />));
