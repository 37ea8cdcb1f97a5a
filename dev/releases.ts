/** The commit of each released version, oldest first. An upgrade of the data from each is tested, and the API and programs of the last. */
export const RELEASES = {
  "0.1.0": "967abb7",
  "0.2.0": "bf1724c",
  "0.3.0": "441c2d69",
  "0.4.0": "4cb549ec",
  "0.5.0": "2937bc49",
  "0.6.0": "06c70618",
  "0.7.0": "e088bbc4",
  "0.7.1": "a811ee60",
  "0.8.0": "6e181b35",
  "0.9.0": "1ad3dd72",
  "0.10.0": "ea8aa2f7",
  "0.11.0": "d60b944d",
  "0.12.0": "64aac6df",
  "0.13.0": "6794e336",
  "0.14.0": "8dd495b3",
} as const;
