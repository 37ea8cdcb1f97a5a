// For the CLI and the console, so that they name limits as the server does.
export { describeLimits } from "#core/subscriptions/sharing.ts";
