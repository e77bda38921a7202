"""The frameworks that the Java client is tested with, and the command that runs a JVM."""

from pathlib import Path

from tests.support.maven import MavenProfile

HERE = Path(__file__).parent
# The programs are too short for the optimising compiler to pay.
JVM = "java", "-XX:TieredStopAtLevel=1"


class Frameworks(MavenProfile):
    POM = HERE / "pom.xml"


KOTLIN = Frameworks("kotlin")
PROVIDER_KIT = Frameworks("provider-kit")
SPRING_BOOT = Frameworks("spring-boot")
