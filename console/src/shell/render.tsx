import { TransportProvider } from "@connectrpc/connect-query";
import { QueryClientProvider } from "@tanstack/react-query";
import { type ReactNode, StrictMode } from "react";
import { createRoot, type Root } from "react-dom/client";
import { Router } from "wouter";

import { queryClient, transport } from "../api/client.ts";
import { APP_URL, CSP_NONCE } from "../api/environment.ts";
import { Toaster } from "../ui/toast.tsx";

/** Renders the console or the portal, with what their shared components need. */
export function render(app: ReactNode): Root {
  // Radix reads the nonce for its style elements from this global.
  Object.assign(globalThis, { __webpack_nonce__: CSP_NONCE });

  // Under the POSIX locale Chromium reports an invalid language tag, with which uPlot fails to load.
  if (navigator.language.includes("@")) Object.defineProperty(navigator, "language", { value: "en" });

  const root = createRoot(document.getElementById("root") as HTMLElement);
  root.render(
    <StrictMode>
      <TransportProvider transport={transport}>
        <QueryClientProvider client={queryClient}>
          <Router base={APP_URL.pathname.slice(0, -1)}>{app}</Router>
          <Toaster />
        </QueryClientProvider>
      </TransportProvider>
    </StrictMode>,
  );
  return root;
}
