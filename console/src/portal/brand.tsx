import { Webhook } from "lucide-react";
import { useState } from "react";

import { APP_NAME, metaOf } from "../api/environment.ts";

const linkOf = (rel: string): string | undefined =>
  document.querySelector<HTMLLinkElement>(`link[rel="${rel}"]`)?.href;

/** The operator's page that leads to the portal. */
export const RETURN_URL = linkOf("home");

/** Gives the style sheet the operator's colour, if there is one. */
export function applyBrandColor(): void {
  const color = metaOf("theme-color");
  if (color !== undefined) document.documentElement.style.setProperty("--brand", color);
}

/** The operator's logo and name. */
export function Brand() {
  const [logo, setLogo] = useState(linkOf("icon"));
  return (
    <span className="portal-brand">
      {logo === undefined ? <Webhook /> : <img src={logo} alt="" onError={() => setLogo(undefined)} />}
      <span className="truncate">{APP_NAME}</span>
    </span>
  );
}
