// Derives the theme's accent tokens from a company's color, so that text keeps WCAG AA contrast with any color.

/** Red, green and blue, from 0 to 255. @typedef {number[]} Rgb */

const [BLACK, WHITE] = [
  [0, 0, 0],
  [255, 255, 255],
];
const DARK_SURFACE = [19, 22, 31];
/** The darkest light background and the lightest dark one that accent text appears on. */
const [LIGHT_LIMIT, DARK_LIMIT] = [
  [229, 229, 229],
  [57, 60, 67],
];

/** @param {Rgb} color */
function luminance(color) {
  const [red = 0, green = 0, blue = 0] = color.map((part) =>
    part <= 10 ? part / 3294.6 : ((part / 255 + 0.055) / 1.055) ** 2.4,
  );
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

/** @param {Rgb} one @param {Rgb} other */
function contrast(one, other) {
  const ratio = (luminance(one) + 0.05) / (luminance(other) + 0.05);
  return Math.max(ratio, 1 / ratio);
}

/** @param {Rgb} from @param {Rgb} to @param {number} share */
const mix = (from, to, share) => from.map((part, at) => Math.round(part + ((to[at] ?? 0) - part) * share));
/** @param {Rgb} color */
const css = (color) => `rgb(${color.join(" ")})`;

/** Moves a color toward another until it is readable on a background. @param {Rgb} color @param {Rgb} toward @param {Rgb} background */
function readable(color, toward, background) {
  let share = 0;
  while (contrast(mix(color, toward, share), background) < 4.5) share += 0.02;
  return mix(color, toward, share);
}

/** Returns CSS custom properties by name. @param {string} hex A color as `#rrggbb`. */
export function accentTokens(hex) {
  const color = [1, 3, 5].map((at) => parseInt(hex.slice(at, at + 2), 16));
  // Every color has a contrast of at least 4.58 with either white or black.
  const [text, opposite] = contrast(color, WHITE) >= 4.5 ? [WHITE, BLACK] : [BLACK, WHITE];
  return {
    "--accent": css(color),
    "--on-accent": css(text),
    "--accent-hover": css(mix(color, opposite, 0.18)),
    "--accent-text": `light-dark(${css(readable(color, BLACK, LIGHT_LIMIT))}, ${css(readable(color, WHITE, DARK_LIMIT))})`,
    "--accent-soft": `light-dark(${css(mix(WHITE, color, 0.1))}, ${css(mix(DARK_SURFACE, color, 0.16))})`,
  };
}
