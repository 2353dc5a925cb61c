Configuration:
  Appenders:
    Console:
      name: STDERR
      target: SYSTEM_ERR
      PatternLayout: {pattern: "%d %p %c: %m%n"}
  Loggers:
    Root:
      level: ${env:KAFKA_LOG_LEVEL:-ERROR}
      AppenderRef: {ref: STDERR}
