/* The FreeRTOS kernel includes this header, and uses nothing from it. */
