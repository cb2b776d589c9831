// Self-service and intraday management: the agent's schedule, and the supervisor's view of the day.

export { MySchedule } from "./my-schedule.js";
export { badge, start } from "./requests.js";
export { Intraday } from "./today.js";
