// Starts the browser. The headless shell draws the same pages as the full Chromium, and starts much faster.

import { existsSync } from "node:fs";
import { chromium } from "playwright-core";

export function launch() {
  const paths = ["chromium-headless-shell", "chromium"].flatMap((name) => process.env.PATH.split(":").map((folder) => `${folder}/${name}`));
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? paths.find((path) => existsSync(path)),
    args: ["--disable-gpu", "--disable-dev-shm-usage"],
    timeout: 200_000,
  });
}
