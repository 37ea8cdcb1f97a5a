/** The root URL of the console or the portal, with a trailing slash. The server sets it with a base element. */
export const APP_URL = new URL(".", document.baseURI);

/** Weir's URL, without a trailing slash. */
export const API_URL = new URL("..", APP_URL).href.replace(/\/$/, "");

/** The content of a meta element of the page. */
export function metaOf(name: string): string | undefined {
  return document.querySelector<HTMLMetaElement>(`meta[name="${name}"]`)?.content;
}

/** "Weir" in the console, and the operator's name in the portal. */
export const APP_NAME = metaOf("application-name") ?? "Weir";

/** Whether this is the tenants' portal, and not the console. */
export const IS_PORTAL = document.documentElement.classList.contains("portal");

/** The nonce that a style element needs under the Content-Security-Policy. */
export const CSP_NONCE = metaOf("csp-nonce") ?? "";
