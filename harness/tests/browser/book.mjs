// Checks the built manual: node book.mjs FOLDER. Problems go to stderr, with exit code 1.

import { globSync } from "node:fs";
import { launch } from "./launch.mjs";

const folder = process.argv[2];
const PHONE = { width: 360, height: 800 };
const problems = [];

async function checkPage(page, name) {
  await page.goto(`file://${folder}/${name}`);
  const width = await page.evaluate(() => Math.max(...[...document.querySelectorAll("html, .content")].map((box) => box.scrollWidth)));
  if (width > PHONE.width) problems.push(`${name} is ${width} pixels wide`);
}

async function checkSearch(page) {
  await page.goto(`file://${folder}/index.html?search=shrink`);
  await page.locator("#mdbook-searchresults a").first().click();
  await page.waitForURL(/highlight=shrink/);
  if (!/shrink/i.test(await page.textContent("main"))) problems.push(`the search leads to ${page.url()}`);
}

const browser = await launch();
try {
  const context = await browser.newContext({ viewport: PHONE, offline: true });
  context.setDefaultTimeout(200_000);
  const page = await context.newPage();
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error}`));
  page.on("request", (request) => {
    if (!request.url().startsWith(`file://${folder}/`)) problems.push(`${page.url()} requests ${request.url()}`);
  });

  // toc.html is the sidebar for browsers without scripts.
  const pages = globSync("**/*.html", { cwd: folder }).filter((name) => name !== "toc.html");
  if (pages.length < 50) problems.push(`the book has only ${pages.length} pages`);
  for (const name of pages) await checkPage(page, name);
  await checkSearch(page);
} finally {
  await browser.close();
}
if (problems.length > 0) {
  console.error(problems.join("\n"));
  process.exit(1);
}
