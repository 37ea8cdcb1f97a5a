import "./styles/index.css";

import { StrictMode } from "react";
import { createRoot } from "react-dom/client";

import { CSP_NONCE } from "./api/environment.ts";
import { restoreSession } from "./auth/restore.ts";
import { App } from "./shell/app.tsx";

// Radix reads the nonce for its style elements from this global.
Object.assign(globalThis, { __webpack_nonce__: CSP_NONCE });

// Under the POSIX locale Chromium reports an invalid language tag, with which uPlot fails to load.
if (navigator.language.includes("@")) Object.defineProperty(navigator, "language", { value: "en" });

void restoreSession().then(() => {
  createRoot(document.getElementById("root") as HTMLElement).render(
    <StrictMode>
      <App />
    </StrictMode>,
  );
});
