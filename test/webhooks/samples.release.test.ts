import { describeSamples } from "./samples.ts";

describeSamples("release");
