// The ticks and labels of a trend's axes. Times are UTC milliseconds, and are shown in the browser's time zone.
"use strict";
window.trendScales = (() => {
  const SECOND = 1000;
  const MINUTE = 60 * SECOND;
  const HOUR = 60 * MINUTE;
  const DAY = 24 * HOUR;
  const TIME_STEPS = [
    ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
    ...[1, 2, 5, 10, 15, 30].map((count) => count * SECOND),
    ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
    ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
    ...[1, 2, 7, 14].map((count) => count * DAY),
  ];
  const MOST_VALUE_STEPS = 7;
  const DIGITS = 14;
  // Beyond these sizes, the arithmetic of a scale would overflow.
  const LARGEST = 1e300;
  const SMALLEST = 1e-300;

  // 1, 2 or 5 times a power of ten
  const roundStep = (least) => {
    const power = 10 ** Math.floor(Math.log10(least));
    return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
  };

  const multiples = (step, first, last) => Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step);

  const valueLabel = (value) => {
    const isExtreme = value !== 0 && (Math.abs(value) >= 1e12 || Math.abs(value) < 1e-6);
    return value.toLocaleString([], { maximumSignificantDigits: DIGITS, notation: isExtreme ? "scientific" : "standard" });
  };

  const limited = (value) => Math.min(Math.max(value, -LARGEST), LARGEST);

  const rangeOf = (values) => {
    if (!values.length) return [0, 1];
    const low = limited(values.reduce((a, b) => Math.min(a, b)));
    const high = limited(values.reduce((a, b) => Math.max(a, b)));
    const labelsDiffer = high - low > Math.max(Math.abs(high) * 10 ** (2 - DIGITS), SMALLEST);
    if (labelsDiffer) return [low, high];
    const margin = Math.abs(high) > SMALLEST ? Math.abs(high) / 10 : 1;
    return [low - margin, high + margin];
  };

  // A scale with round ends. share() is 0 at its lower end, and 1 at its upper end.
  const valueScale = (values) => {
    const [low, high] = rangeOf(values);
    const step = roundStep((high - low) / MOST_VALUE_STEPS);
    const ticks = multiples(step, Math.floor(low / step), Math.ceil(high / step));
    return {
      ticks: values.length ? ticks.map((value) => ({ value, label: valueLabel(value) })) : [],
      share: (value) => (limited(value) - ticks[0]) / (ticks.at(-1) - ticks[0]),
    };
  };

  const timeLabels = (time, step) => {
    const date = new Date(time);
    const day = date.toLocaleDateString([], { day: "numeric", month: "short" });
    if (step >= DAY) return [day, date.toLocaleDateString([], { year: "numeric" })];
    const clock = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
    if (step < MINUTE) clock.second = "2-digit";
    if (step < SECOND) clock.fractionalSecondDigits = 3;
    return [date.toLocaleTimeString([], clock), day];
  };

  const zoneOffset = (time) => -new Date(time).getTimezoneOffset() * MINUTE;

  // Ticks at round local times, each with two lines of text
  const timeTicks = (since, until, mostSteps) => {
    let least = (until - since) / mostSteps;
    // Labels with milliseconds are wider.
    if (least < SECOND) least *= 1.5;
    const step = TIME_STEPS.find((one) => one >= least) ?? DAY * roundStep(least / DAY);
    const offset = zoneOffset(since);
    let times = multiples(step, Math.ceil((since + offset) / step), Math.ceil((until + offset) / step));
    // Steps of up to an hour stay round over a change of summer time. Longer steps must follow it.
    times = times.map((local) => local - (step > HOUR ? zoneOffset(local - offset) : offset));
    return times.filter((time) => since <= time && time <= until).map((time) => ({ time, labels: timeLabels(time, step) }));
  };

  return { valueScale, timeTicks };
})();
